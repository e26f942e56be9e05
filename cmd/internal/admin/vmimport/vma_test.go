package vmimport

import (
	"bytes"
	"compress/gzip"
	"crypto/md5"
	"encoding/binary"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"colod/internal/test/need"
)

const backedUp = `boot: order=scsi0
cores: 2
efidisk0: store:vm-100-disk-0,efitype=4m,size=528K
bios: ovmf
memory: 2048
name: shop
net0: virtio=BC:24:11:0A:0B:0C,bridge=vmbr0
onboot: 1
scsi0: store:vm-100-disk-1,size=1M
scsi1: store:vm-100-disk-2,backup=0,size=1M
scsihw: virtio-scsi-single
#qmdump#map:scsi0:drive-scsi0:store:raw:
`

// writeVMA makes a backup as the format's description has it. The disks are those of the devices 1,
// 2 and so on.
func writeVMA(config string, names []string, disks ...[]byte) []byte {
	return writeVMAWithFirewall(config, "", names, disks...)
}

func writeVMAWithFirewall(config, firewall string, names []string, disks ...[]byte) []byte {
	big := binary.BigEndian
	texts := []byte{0}
	add := func(s string) uint32 {
		at := len(texts)
		texts = append(binary.LittleEndian.AppendUint16(texts, uint16(len(s))), s...)
		return uint32(at)
	}
	head := make([]byte, vmaFixed)
	id := []byte("sixteen bytes id")
	copy(head, "VMA\x00\x00\x00\x00\x01")
	copy(head[8:], id)
	big.PutUint32(head[2044:], add("qemu-server.conf\x00"))
	big.PutUint32(head[3068:], add(config))
	if firewall != "" {
		big.PutUint32(head[2048:], add("qemu-server.fw\x00"))
		big.PutUint32(head[3072:], add(firewall))
	}
	for i, name := range names {
		big.PutUint32(head[4096+32*(i+1):], add(name+"\x00"))
		big.PutUint64(head[4096+32*(i+1)+8:], uint64(len(disks[i])))
	}
	texts = append(texts, make([]byte, 512-len(texts)%512)...)
	for at, n := range map[int]int{48: vmaFixed, 52: len(texts), 56: vmaFixed + len(texts)} {
		big.PutUint32(head[at:], uint32(n))
	}
	head = append(head, texts...)
	sum := md5.Sum(head)
	copy(head[32:], sum[:])
	out := head

	extent, data, used := make([]byte, vmaExtent), []byte(nil), 0
	flush := func() {
		copy(extent, "VMAE")
		big.PutUint16(extent[6:], uint16(len(data)/vmaBlock))
		copy(extent[8:], id)
		sum := md5.Sum(extent)
		copy(extent[24:], sum[:])
		out = append(append(out, extent...), data...)
		extent, data, used = make([]byte, vmaExtent), nil, 0
	}
	for d, disk := range disks {
		for n := 0; n*vmaCluster < len(disk); n++ {
			var blocks uint64
			for i := range 16 {
				b := make([]byte, vmaBlock)
				if at := n*vmaCluster + i*vmaBlock; at < len(disk) {
					copy(b, disk[at:])
				}
				if !bytes.Equal(b, make([]byte, vmaBlock)) {
					blocks |= 1 << i
					data = append(data, b...)
				}
			}
			big.PutUint64(extent[40+8*used:], blocks<<48|uint64(d+1)<<32|uint64(n))
			if used++; used == vmaClusters {
				flush()
			}
		}
	}
	flush()
	return out
}

// backedUpDisks are the UEFI variables and a disk with data at its beginning, in its midst, and in
// its last block.
func backedUpDisks() (vars, disk []byte) {
	vars, disk = bytes.Repeat([]byte("Boot0007"), 540672/8), make([]byte, 5<<20)
	copy(disk, "the beginning")
	copy(disk[3<<20+12345:], strings.Repeat("the midst", 5000))
	copy(disk[len(disk)-3:], "end")
	return vars, disk
}

// TestBackup: configuration and disks of a backup come over, whatever it is compressed with.
func TestBackup(t *testing.T) {
	need.Programs(t, "lzop")
	dir := t.TempDir()
	vars, disk := backedUpDisks()
	whole := writeVMA(backedUp, []string{"drive-efidisk0", "drive-scsi0"}, vars, disk)
	at := func(name string) string { return filepath.Join(dir, "vzdump-qemu-100-2026_01_02-03_04_05.vma"+name) }
	var gz, zst bytes.Buffer
	w, z := gzip.NewWriter(&gz), (*zstd.Encoder)(nil)
	z, err := zstd.NewWriter(&zst)
	if err == nil {
		_, err = w.Write(whole)
	}
	if err == nil {
		_, err = z.Write(whole)
	}
	if err := errors.Join(err, w.Close(), z.Close()); err != nil {
		t.Fatal(err)
	}
	for name, data := range map[string][]byte{"": whole, ".gz": gz.Bytes(), ".zst": zst.Bytes()} {
		if err := os.WriteFile(at(name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := exec.Command("lzop", at("")).CombinedOutput(); err != nil {
		t.Fatalf("lzop: %v\n%s", err, out)
	}
	if err := os.WriteFile(filepath.Join(dir, "disk.raw"), disk, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"", ".gz", ".zst", ".lzo"} {
		m, to, err := bring(t, t.Context(), at(name), nothing)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		qemu(t, "qemu-img", "compare", "-f", "raw", "-F", "qcow2", filepath.Join(dir, "disk.raw"), m.Disks[0].Path)
		if got, err := os.ReadFile(filepath.Join(to, "shop-vars.fd")); err != nil || !bytes.Equal(got, vars) {
			t.Errorf("%s: the UEFI variables have %d bytes: %v", name, len(got), err)
		}
		if said := strings.Join(m.Differs, "\n"); m.Name != "shop" || m.SMP != 2 || m.Memory != 2<<30 || !m.UEFI || len(m.Disks) != 1 ||
			!strings.Contains(said, "scsi1 is not carried over: the backup does not hold it") ||
			strings.Contains(said, "onboot") {
			t.Errorf("%s: %+v", name, m)
		}
	}
}

// TestBackupDamaged: a backup of which a part is missing or wrong is never taken for a whole one.
func TestBackupDamaged(t *testing.T) {
	vars, disk := backedUpDisks()
	whole := writeVMA(backedUp, []string{"drive-efidisk0", "drive-scsi0"}, vars, disk)
	read := func(b []byte) error {
		r := bytes.NewReader(b)
		v, err := readVMA(r)
		if err != nil {
			return err
		}
		return v.unpack(r, func(*vmaDevice, []byte, int64) error { return nil })
	}
	if err := read(whole); err != nil {
		t.Fatal(err)
	}
	changed := func(at int) []byte {
		b := bytes.Clone(whole)
		b[at] ^= 1
		return b
	}
	second := bytes.LastIndex(whole, []byte("VMAE"))
	for name, b := range map[string][]byte{
		"header": changed(3000), "checksum": changed(33), "extent": changed(second + 50), "short header": whole[:9000],
		"short data": whole[:len(whole)-1], "without its last extent": whole[:second],
		"a cluster twice": append(bytes.Clone(whole), whole[second:]...),
	} {
		if err := read(b); !errors.Is(err, errVMA) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzReadVMA: no backup makes it panic, or write outside of a disk.
func FuzzReadVMA(f *testing.F) {
	vars, disk := backedUpDisks()
	f.Add(writeVMA(backedUp, []string{"drive-efidisk0", "drive-scsi0"}, vars[:70000], disk[:1<<20]))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) > vmaFixed { // the checksums are right more often than by chance
			clear(b[32:48])
			sum := md5.Sum(b[:min(len(b), max(vmaFixed, int(binary.BigEndian.Uint32(b[56:]))))])
			copy(b[32:], sum[:])
		}
		r := bytes.NewReader(b)
		v, err := readVMA(r)
		if err != nil {
			return
		}
		_ = v.unpack(r, func(d *vmaDevice, data []byte, at int64) error {
			if at < 0 || at+int64(len(data)) > d.size {
				t.Fatalf("%d bytes at %d of a disk of %d", len(data), at, d.size)
			}
			return nil
		})
	})
}
