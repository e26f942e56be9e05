// The whole site: VMs, hosts, the witness, what is wrong, and events.

import { $, age, bytes, count, fill, fillTable, link, make, moment, sentence, set } from "/common.js";
import { describeBackup, judge, moodOf, word } from "/words.js";

const failedParts = (host) => (host.supervision || []).filter((p) => p.state === "failed");

// findLink is this host's check of its link to another one. Hosts that share no VM have none.
const findLink = (site, name) => site.hosts.find((h) => h.name === site.node).supervision?.find((p) => p.part === "node/" + name);

// explainAbsence adds the link's own cause, such as a certificate that does not fit.
function explainAbsence(site, h) {
  const cause = findLink(site, h.name)?.reason?.replace(/^it does not answer:? ?/, "");
  return sentence(h.problem + (cause ? ": " + cause : ""));
}

// listTroubles is what is wrong with the hosts, as colod status has it on each of them.
function listTroubles(site) {
  const down = site.hosts.filter((h) => !h.up).map((h) => h.name);
  const noWitness = site.hosts.some((h) => failedParts(h).some((p) => p.part === "arbiter"));
  const toldAlready = (part) => (part.startsWith("node/") && down.includes(part.split("/")[1])) || (part.startsWith("arbiter/") && noWitness);
  return site.hosts.flatMap((h) => [
    ...(h.up || !findLink(site, h.name) ? [] : [explainAbsence(site, h)]),
    ...(h.warnings || []).map((w) => `Host ${h.name}: ${w.file}${w.line ? ":" + w.line : ""}: ${w.key}: ${w.what}; ${w.cure}`),
    ...failedParts(h).filter((p) => !toldAlready(p.part))
      .map((p) => (p.part === "arbiter" ? `Host ${h.name} cannot take over now: ` : `Host ${h.name}, ${p.part}: `) + p.reason),
  ]);
}

export function drawTroubles(site) {
  const list = listTroubles(site);
  $("troubles").hidden = list.length === 0;
  fill($("troubles"), ...list.map((t) => make("p", "problem", t)));
}

function makeRow(site, vm) {
  const p = vm.status, m = vm.machine, verdict = judge(site, vm);
  const ips = (m?.cards || []).flatMap((c) => c.ips || []).filter((ip) => !ip.startsWith("fe80:"));
  const disks = (m?.disks || []).reduce((sum, d) => sum + d.size, 0);
  return [
    link("#" + new URLSearchParams({ vm: p.pair }), p.pair),
    [make("span", "pill " + verdict.mood, verdict.label), p.pending?.length ? make("div", "quiet", count(p.pending.length, "pending setting")) : null],
    p.speaker && !vm.stale ? [p.speaker, make("span", "quiet", p.standby ? `, copy on ${p.standby}` : ", no copy")] : "-",
    m ? `${bytes(m.memory)}, ${count(m.smp, "processor")}${disks ? `, ${bytes(disks)} disk` : ""}` : "-",
    ips.length ? ips.slice(0, 2).map((ip) => make("div", "", ip)) : make("span", "quiet", m?.cards[0]?.mac ?? "-"),
    m ? describeBackup(p) : "-",
  ];
}

const makeFact = (name, ...value) => make("div", "", make("dt", "", name), make("dd", "", ...value));

function makeGauge(name, free, size) {
  const bar = document.createElement("progress");
  bar.max = 100;
  bar.value = Math.round(100 * (1 - free / size));
  return makeFact(name, `${bytes(free)} free of ${bytes(size)}`, bar);
}

function makeCard(title, state, mood, ...facts) {
  return make("div", "panel", make("div", "line", make("h3", "", title), make("span", "pill " + mood, state)), make("dl", "", ...facts));
}

function makeHost(site, h) {
  const title = `Host ${h.name}`;
  if (!h.up && !findLink(site, h.name)) return makeCard(title, "no link", "idle", makeFact("Known from the witness", `It shares no VM with host ${site.node}.`));
  if (!h.up) return makeCard(title, "unreachable", "bad", makeFact("Problem", explainAbsence(site, h)));
  const known = site.guests.filter((g) => !g.stale).map((g) => g.status);
  const runs = known.filter((p) => p.speaker === h.name).length, copies = known.filter((p) => p.speaker && p.standby === h.name).length;
  const well = !h.problem && !failedParts(h).some((p) => !/^(node|arbiter)\b/.test(p.part)); // those have their own cards
  return makeCard(title, well ? "up" : "needs attention", well ? "good" : "warn",
    makeFact("Runs", [runs && count(runs, "VM"), copies && `the copy of ${count(copies, "VM")}`].filter(Boolean).join(", and ") || "no VM"),
    h.mem_total ? makeGauge("Memory for VMs", h.mem_free || 0, h.mem_total) : null,
    ...(h.storage || []).filter((f) => f.size > 0).map((f) => makeGauge(`Disk space at ${f.path}`, f.free, f.size)),
    makeFact("colod", [h.version, h.since && `up ${age(h.since)}`, h.cpus && count(h.cpus, "processor")].filter(Boolean).join(", ")),
    h.problem ? makeFact("Problem", sentence(h.problem)) : null);
}

function makeWitness(site) {
  const checks = site.hosts.flatMap((h) => (h.supervision || []).filter((p) => p.part === "arbiter").map((p) => ({ host: h.name, ...p })));
  const all = (state) => checks.every((c) => c.state === state);
  const [state, mood] = checks.some((c) => c.state === "failed") ? ["not ready", "bad"] : all("ok") ? ["ready", "good"] : ["checking", "warn"];
  return makeCard("Witness", state, mood,
    makeFact("Address", ...(site.witness.length ? site.witness.map((w) => make("div", "", w)) : ["none: a directory decides (arbiter.file)"])),
    ...checks.map((c) => makeFact(`Seen from host ${c.host}`, c.reason || (c.state === "ok" ? "ready for a takeover" : "not checked yet"))));
}

export function drawSite(site) {
  const states = new Map();
  for (const { state } of site.guests.map((vm) => judge(site, vm))) states.set(state, (states.get(state) || 0) + 1);
  set("summary", [...states].map(([state, n]) => `${n} ${state}`).join(", ") || "None yet. colod protect adds one.");
  fillTable("vms", site.guests.map((vm) => makeRow(site, vm)));
  fill($("hosts"), ...site.hosts.map((h) => makeHost(site, h)), makeWitness(site));
}

export function drawEvents(site, events) {
  set("events-note", events.length ? `as host ${site.node} saw them, newest first` : `none on host ${site.node} in the last week`);
  fillTable("events", events.map((e) => [
    make("span", "tight", moment(e.time, true)), make("span", "tight", e.pair),
    [make("span", "tight", make("span", "quiet", `${word(e.from)} → `), make("span", moodOf(e.state), word(e.state))), make("span", "quiet", e.role === "none" ? "" : ` (${word(e.role)})`)],
    e.reason,
  ]));
}
