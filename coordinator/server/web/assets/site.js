// The whole site: VMs, hosts, the witness, and what is wrong.

import { makeHostButton } from "/actions.js";
import { $, age, bytes, count, fill, fillTable, link, make, set } from "/common.js";
import { describeBackup, isUrgent, listProgress, makeFinding, makePill } from "/words.js";

// listFindings returns what a verdict says beyond "all is well". A verdict without advice only sums up its issues.
const listFindings = (v) => [...(v.advice || (isUrgent(v) && !v.issues) ? [v] : []), ...(v.issues ?? [])];

// drawTroubles shows what is wrong with the hosts and the witness. What is wrong with a VM stands at the VM.
export function drawTroubles(site) {
  const list = [...site.hosts.map((h) => h.verdict), site.witness_verdict].flatMap(listFindings).filter(isUrgent);
  $("troubles").hidden = list.length === 0;
  fill($("troubles"), ...list.map(makeFinding));
}

function makeRow(vm, timeline) {
  const p = vm.status, m = vm.machine, { verdict } = p;
  const ips = (m?.cards || []).flatMap((c) => c.ips || []).filter((ip) => !ip.startsWith("fe80:"));
  const disks = (m?.disks || []).reduce((sum, d) => sum + d.size, 0);
  return [
    link("#" + new URLSearchParams({ vm: p.pair }), p.pair),
    [makePill(verdict), ...[verdict, ...(verdict.issues ?? [])].filter(isUrgent).map((f) => make("div", "why", f.why)),
      ...listProgress(p).map((text) => make("div", "why quiet", text)),
      p.pending?.length ? make("div", "quiet", count(p.pending.length, "pending setting")) : null],
    p.speaker && !vm.stale ? [p.speaker, make("span", "quiet", p.standby ? `, copy on ${p.standby}` : ", no copy")] : "-",
    m ? `${bytes(m.memory)}, ${count(m.smp, "processor")}${disks ? `, ${bytes(disks)} disk` : ""}` : "-",
    ips.length ? ips.slice(0, 2).map((ip) => make("div", "", ip)) : make("span", "quiet", m?.cards[0]?.mac ?? "-"),
    m ? describeBackup(p, timeline) : "-",
  ];
}

const makeFact = (name, ...value) => make("div", "", make("dt", "", name), make("dd", "", ...value));

function makeGauge(name, free, size) {
  const bar = document.createElement("progress");
  bar.max = 100;
  bar.value = Math.round(100 * (1 - free / size));
  return makeFact(name, `${bytes(free)} free of ${bytes(size)}`, bar);
}

// makeCard leaves the urgent findings to drawTroubles.
function makeCard(title, verdict, ...facts) {
  return make("div", "panel", make("div", "line", make("h3", "", title), makePill(verdict)), make("dl", "", ...facts),
    ...listFindings(verdict).filter((f) => !isUrgent(f)).map(makeFinding));
}

function makeHost(site, h) {
  const title = `Host ${h.name}`, { verdict } = h;
  if (!h.up) return makeCard(title, verdict, verdict.since ? makeFact("No answer for", age(verdict.since)) : null, h.version ? makeFact("colod", h.version) : null);
  const known = site.guests.filter((g) => !g.stale).map((g) => g.status);
  const runs = known.filter((p) => p.speaker === h.name).length, copies = known.filter((p) => p.speaker && p.standby === h.name).length;
  return makeCard(title, verdict,
    makeFact("Runs", [runs && count(runs, "VM"), copies && `the secondary of ${count(copies, "VM")}`].filter(Boolean).join(", and ") || "no VM"),
    h.mem_total ? makeGauge("Memory for VMs", h.mem_free || 0, h.mem_total) : null,
    ...(h.storage || []).filter((f) => f.size > 0).map((f) => makeGauge(`Disk space at ${f.path}`, f.free, f.size)),
    makeFact("colod", [h.version, h.since && `up ${age(h.since)}`, h.cpus && count(h.cpus, "processor")].filter(Boolean).join(", ")));
}

function makeWitness(site) {
  const verdict = site.witness_verdict;
  return makeCard("Witness", verdict, isUrgent(verdict) ? null : makeFact("State", verdict.why),
    makeFact("Address", ...(site.witness.length ? site.witness.map((w) => make("div", "", w)) : ["none: a directory decides (arbiter.file)"])));
}

export function drawSite(site, role, timeline) {
  const states = new Map();
  for (const { word } of site.guests.map((vm) => vm.status.verdict)) states.set(word, (states.get(word) || 0) + 1);
  set("summary", [...states].map(([word, n]) => `${n} ${word}`).join(" · ") || "None yet. colod create makes one, and colod protect takes an existing one.");
  fillTable("vms", site.guests.map((vm) => makeRow(vm, timeline)));
  fill($("hosts"), ...site.hosts.map((h) => {
    const card = makeHost(site, h);
    if (h.up && role === "operate") card.firstChild.append(make("span", "grow"), makeHostButton(h));
    return card;
  }), makeWitness(site));
}
