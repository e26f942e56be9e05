<!-- A domain that colod can adopt (docs/existing-vms.md). It has a second monitor, because libvirt uses its own.
     Its network card uses no vhost, so that colod can hold each frame back. It has no USB controller, balloon or
     video, because it must be the same machine as its entry in colod.yaml. Replicated disks go into QEMU's command
     line, with the arguments that colod adopt prints for them. This is its entry:

     vm: {adopt: true, machine: pc-i440fx-7.2, cpu: qemu64, smp: 1, memory: 256M,
          kernel: /var/lib/guests/vmlinuz, initrd: /var/lib/guests/initrd, append: console=ttyS0}
     network: {bridge: br0, tap: colod1, mac: "52:54:00:12:34:56"}
-->
<domain type="kvm" xmlns:qemu="http://libvirt.org/schemas/domain/qemu/1.0">
  <name>guest1</name>
  <memory unit="MiB">256</memory>
  <vcpu>1</vcpu>
  <os>
    <type arch="x86_64" machine="pc-i440fx-7.2">hvm</type>
    <kernel>/var/lib/guests/vmlinuz</kernel>
    <initrd>/var/lib/guests/initrd</initrd>
    <cmdline>console=ttyS0</cmdline>
  </os>
  <features>
    <acpi/>
  </features>
  <cpu mode="custom" match="exact" check="none">
    <model fallback="forbid">qemu64</model>
  </cpu>
  <!-- If QEMU ends, libvirt must not start it again: the other host has taken over. -->
  <on_poweroff>destroy</on_poweroff>
  <on_reboot>restart</on_reboot>
  <on_crash>destroy</on_crash>
  <devices>
    <emulator>/usr/bin/qemu-system-x86_64</emulator>
    <controller type="usb" model="none"/>
    <controller type="pci" index="0" model="pci-root"/>
    <interface type="bridge">
      <mac address="52:54:00:12:34:56"/>
      <source bridge="br0"/>
      <target dev="guest1"/>
      <model type="virtio"/>
      <!-- Not vhost: frames have to wait in a checkpoint. -->
      <driver name="qemu"/>
      <address type="pci" domain="0x0000" bus="0x00" slot="0x02" function="0x0"/>
    </interface>
    <serial type="file">
      <source path="/var/log/libvirt/qemu/guest1-console.log"/>
      <target type="isa-serial" port="0"/>
    </serial>
    <memballoon model="none"/>
  </devices>
  <seclabel type="none"/>
  <qemu:commandline>
    <!-- colod's monitor; libvirt keeps its own. -->
    <qemu:arg value="-qmp"/>
    <qemu:arg value="unix:/run/guests/guest1.qmp,server=on,wait=off"/>
    <qemu:arg value="-global"/>
    <qemu:arg value="virtio-net-pci.guest_announce=off"/>
    <qemu:arg value="-global"/>
    <qemu:arg value="virtio-net-pci.use-disabled-flag=off"/>
    <qemu:arg value="-global"/>
    <qemu:arg value="virtio-net-pci.romfile="/>
  </qemu:commandline>
</domain>
