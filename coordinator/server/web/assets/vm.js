// One VM: first the VM itself, then the instruments of its protection.

import { drawActions, makeSnapshotButtons } from "/actions.js";
import { drawBars, drawCauses } from "/bars.js";
import { nameCause, nameKind } from "/causes.js";
import { Chart } from "/chart.js";
import { $, age, amount, bytes, fill, fillFacts, fillTable, getJSON, link, make, micros, moment, percent, sentence, set } from "/common.js";
import { openDivergence } from "/divergence.js";
import { describeBackup, findBackup, listProgress, makeFinding, moodOf } from "/words.js";

const KEEP = 900; // points, one a second
const REPORTS = 50;
const DETAILS_EVERY = 5000; // milliseconds

// figures are those of the VM that is shown. series has each host's points, so that the charts continue across a takeover.
let figures = { name: null };

const measured = (v) => (v > 0 ? v : null);
const charts = [
  new Chart("Frames sent to clients", [{ name: "frames/s", value: (p) => p.frames }], (v) => amount(v) + "/s"),
  new Chart("Delay that clients see", [{ name: "p50", value: (p) => (p.delay_p99_us ? p.delay_p50_us : null) }, { name: "p99", value: (p) => measured(p.delay_p99_us) }], micros),
  new Chart("Wait for the secondary", [{ name: "p50", value: (p) => (p.hold_p99_us ? p.hold_p50_us : null) }, { name: "p99", value: (p) => measured(p.hold_p99_us) }], micros),
  new Chart("Pauses for checkpoints", [{ name: "p50", value: (p) => measured(p.stop_p50_ms * 1000) }, { name: "longest", value: (p) => measured(p.stop_max_ms * 1000) }], micros),
  new Chart("Checkpoints and divergences", [{ name: "checkpoints", value: (p) => p.checkpoints }, { name: "divergences", value: (p) => p.divergences }], (v) => amount(v) + "/s"),
  new Chart("Between the hosts", [{ name: "checkpoints", value: (p) => p.state_bytes }, { name: "frames", value: (p) => p.link_out + p.link_in }], (v) => bytes(v) + "/s", 1024),
];
$("charts").append(...charts.map((c) => c.root));

const quiet = (text) => make("span", "quiet", text);

function drawRoles(site, vm) {
  const p = vm.status;
  $("roles").hidden = !p.speaker || !!vm.stale;
  const box = (name, what) => make("div", "node" + (name === site.node ? " here" : ""), make("b", "", name || "none"), quiet(what + (name === site.node ? ", this host" : "")));
  const other = p.standby || (p.node === p.speaker ? p.peer.node : p.node);
  const up = p.peer.node ? p.peer.up : site.hosts.some((h) => h.name === other && h.up);
  const wire = make("div", "wire" + (!up ? " down" : p.standby ? "" : " none"), make("span", "", !up ? "no link" : p.peer.rtt_us > 0 ? micros(p.peer.rtt_us) : "connected"));
  fill($("roles"), box(p.speaker, "primary"), wire, box(other, p.standby ? "secondary" : up ? "no copy" : "unreachable"));
}

// describeCrash leads to what the VM showed then: its screen, or else its console. Only the host that keeps them serves them,
// and only to the role operate.
function describeCrash(site, vm, role) {
  const c = vm.crash, text = `${moment(c.time)}: ${c.what}`;
  if (vm.crash_node !== site.node) return `${text} (on host ${vm.crash_node})`;
  if (role !== "operate") return text;
  return link(`/v1/pairs/${encodeURIComponent(vm.status.pair)}/crashes/${encodeURIComponent(c.id)}/${c.screen ? "screen.png" : "console.log"}`, text);
}

function listPending(p) {
  const s = p.size, pending = p.pending || [];
  if (!s || pending.length) return pending;
  return [s.next_memory !== s.memory && `vm.memory=${bytes(s.next_memory)}`, s.next_smp !== s.smp && `vm.smp=${s.next_smp}`].filter(Boolean);
}

function drawMachine(site, vm, role, timeline) {
  const p = vm.status, m = vm.machine, backup = findBackup(p, timeline);
  fillFacts("machine", !m ? [] : [
    ["Description", ...(figures.details?.settings?.description ?? "").split(/\r?\n/).filter(Boolean)],
    ["Memory", bytes(m.memory)],
    ["Processors", m.smp, ...(p.vm?.accel === "tcg" ? [make("span", "warn", "emulated, without KVM")] : [])],
    ["Disks", ...(m.disks ? m.disks.map((d) => make("span", "", bytes(d.size) + " ", quiet(d.path.split("/").pop() + (d.kind === "shared" ? ", shared" : "")))) : ["none"])],
    ["Addresses", ...m.cards.flatMap((c) => [...(c.ips || []), quiet(`${c.mac} on ${c.bridge}`)])],
    ["Last backup", describeBackup(p, timeline), ...(backup ? [quiet(backup.error || backup.path)] : [])],
    ["Pending until the next start", ...listPending(p)],
    ["Last crash", ...(vm.crash ? [describeCrash(site, vm, role)] : [])],
  ]);
}

function drawCost(vm) {
  const c = vm.cost, p = vm.status;
  $("cost-panel").hidden = !c;
  if (!c) return;
  set("cost-note", `average of the last ${c.seconds} s`);
  fillFacts("cost", [
    ["Paused", percent(c.paused), quiet("of the time, by checkpoints")],
    ["Output waits", percent(c.waiting), quiet("of the time, for checkpoints")],
    ["Checkpoints", c.checkpoints >= 1 ? `${amount(c.checkpoints)} per s` : `${amount(c.checkpoints * 60)} per min`,
      ...(p.checkpoints.count ? [quiet(`a typical pause for clients is ${micros(p.checkpoints.pause_ms.p50 * 1000)}`)] : [])],
    ["Between the hosts", bytes(c.wire) + "/s", quiet("memory, disks and frames")],
    ["Memory for the secondary", ...(c.memory ? [bytes(c.memory), quiet(`needed on host ${p.standby}`)] : [])],
  ]);
}

function drawReasons(p) {
  // The divergences are beside this, by cause. Here they are one row.
  const reasons = {};
  for (const [reason, n] of Object.entries(p.checkpoints.reasons || {})) {
    const name = p.divergences.by_reason?.[reason] ? "the copies differed" : reason === "arming" ? "protection began" : nameKind(reason);
    reasons[name] = (reasons[name] || 0) + n;
  }
  drawBars("checkpoints", Object.entries(reasons).map(([name, count]) => ({ name, count })), `None on host ${p.node} since colod started there.`);
}

function drawCharts() {
  const points = [...figures.series.values()].flat().filter((p) => p.role === "speaker").sort((a, b) => a.ms - b.ms).slice(-KEEP);
  for (const c of charts) c.draw(points);
}

function makeOpener(r) {
  const button = make("button", "plain small", `${r.node}/${r.number}`);
  Object.assign(button.dataset, { host: r.node, number: r.number });
  return button;
}

$("reports").addEventListener("click", ({ target: { dataset } }) => dataset.number && openDivergence(figures.name, dataset.host, dataset.number, figures.role));

function drawDetails() {
  const d = figures.details;
  drawCauses(d?.causes ?? [], d?.reports.length === 0 ? "None recorded." : "Not known yet.");
  fillTable("reports", (d?.reports || []).toReversed().map((r) => [
    makeOpener(r), make("span", "tight", moment(r.time)), r.cause ? nameCause(r.cause) : r.reason, r.request || r.flow?.text || "-",
    [make("div", "tight", r.checkpoint ? `${r.checkpoint.stop_ms.toFixed(1)} ms` : "-"),
      make("div", "tight quiet", `waited ${((r.timing?.held_us || 0) / 1000 + (r.checkpoint?.delay_ms || 0)).toFixed(1)} ms`)],
  ]));
  set("report-note", figures.problem || (d?.missing.length ? `The reports of host ${d.missing.join(" and ")} are missing.` : d?.reports.length === 0 ? "None recorded." : ""));
  $("export").href = $("divergence-export").href = `/v1/pairs/${encodeURIComponent(figures.name)}/reports/export`;
  $("export").hidden = $("divergence-export").hidden = figures.role !== "operate";
  drawSnapshots();
}

function drawSnapshots() {
  const d = figures.details;
  fillTable("snapshots", (d?.snapshots || []).toReversed().map((s) => [
    [s.name, s.foreign ? make("div", "quiet", "of a deleted VM with this name") : null], make("span", "tight", moment(s.time)), s.memory ? "disks and memory" : s.frozen ? "disks, frozen" : "disks, as after a power cut", bytes(s.bytes), (s.nodes || []).join(", "),
    makeSnapshotButtons(s),
  ]));
  set("snapshot-note", figures.problem || sentence(d?.no_snapshots || (d?.snapshots?.length === 0 ? "none" : "")));
}

export function drawVM(site, vm, role, timeline) {
  const p = vm.status, { verdict } = p;
  if (figures.name !== p.pair || figures.role !== role) {
    figures = { name: p.pair, role, series: new Map(), details: null, due: 0, problem: "", busy: false };
    set("action-outcome", "");
    set("snapshot-outcome", "");
    drawCharts();
    drawDetails();
  }
  set("pair-name", p.pair);
  set("pair-state", verdict.word, "pill " + moodOf(verdict.level));
  set("pair-since", verdict.since ? "for " + age(verdict.since) : "");
  set("pair-reason", verdict.why);
  set("pair-advice", verdict.advice);
  fill($("notes"), ...(verdict.issues ?? []).map(makeFinding), ...listProgress(p).map((text) => make("p", "", sentence(text))));
  drawRoles(site, vm);
  drawMachine(site, vm, role, timeline);
  drawActions(site, vm, role, () => figures.details?.snapshots ?? [], () => { figures.due = 0; });
  drawSnapshots();
  drawCost(vm);
  // Another host's zeros and old reports would mislead.
  $("instruments").hidden = !!vm.note;
  $("snapshot-panel").hidden = !vm.machine?.disks?.some((d) => d.kind === "replicated") || !!vm.note;
  set("source", `from host ${p.node}`);
  drawReasons(p);
}

// refreshFigures asks the primary's host for new points, and less often for reports and snapshots.
export async function refreshFigures(vm) {
  const f = figures;
  if (!vm?.machine || vm.note || f.busy) return;
  const { node } = vm.status;
  const get = (what, more = {}) => getJSON(`/v1/overview/${encodeURIComponent(f.name)}/${what}?${new URLSearchParams({ node, ...more })}`);
  f.busy = true;
  try {
    const known = f.series.get(node) || [], after = known.at(-1)?.id || 0;
    const points = (await get("series", { after })).points.map((p) => ({ ...p, ms: Date.parse(p.time) }));
    f.series.set(node, points[0]?.id <= after ? points : known.concat(points).slice(-KEEP)); // a restarted colod counts from 1
    // During a move no host lists the snapshots, so each new state asks again.
    // The causes cost the hosts some work, so they are only counted while they can be seen.
    const counted = { by_service: $("instruments").open };
    const situation = `${node} ${vm.status.verdict.code} ${counted.by_service}`;
    if (f.situation !== situation || Date.now() >= f.due) {
      f.situation = situation;
      f.due = Date.now() + DETAILS_EVERY;
      const d = await get("details", counted);
      // A spare without the VM has no reports.
      const askPeer = (peer) => get("details", { node: peer.node, optional: true, ...counted }).catch(() => null);
      const others = await Promise.all(vm.status.peers.map(async (peer) => (peer.up && await askPeer(peer)) || { missing: peer.node }));
      d.missing = others.flatMap((o) => o.missing ?? []);
      d.reports = [d, ...others].flatMap((o) => o.reports ?? []).sort((a, b) => Date.parse(a.time) - Date.parse(b.time)).slice(-REPORTS);
      f.details = { ...d, causes: [d, ...others].flatMap((o) => o.by_service ?? []) };
    }
    f.problem = "";
  } catch (e) {
    f.problem = sentence(e.message);
  } finally {
    f.busy = false;
  }
  drawCharts();
  drawDetails();
}
