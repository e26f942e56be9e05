// Operations on a VM or a host, for those who may operate. Each asks first.

import { $, bytes, clean, contact, getJSON, make, moment, post, readLines, set, sleep } from "/common.js";

const SUCCESS_SHOWN = 30_000; // milliseconds; a failure stays

const isProtected = (p) => ["protected", "checkpointing"].includes(p.state);
const runs = (p) => isProtected(p) || ["solo", "syncing"].includes(p.state);

const keepsRunning = (p) => (runs(p) ? " The VM keeps running." : "");
const hasDisks = (p, vm) => (runs(p) || p.stopped_on) && vm.machine?.disks?.some((d) => d.kind === "replicated");
const showPrinted = (p, here, { result }) => result.trim().replace(/\.$/, "").replaceAll(/\.?\n/g, ". ");

// The answer to Start and to Migrate is the VM's status afterwards.
const showPrimary = (p, here, { speaker }) => `${p.pair} runs` + (speaker ? ` on host ${speaker}` : "");

// An operation is offered when its condition holds. ask, body and done get the status from before it. done also gets colod's answer.
const operations = [
  {
    name: "Start", op: "start", when: (p) => p.state === "stopped", done: showPrimary,
    ask: (p, here) => `Start the VM on host ${here}. If that host is drained or lacks the newest disks, the VM starts on another host.`,
  },
  { name: "Protect", op: "protect", when: (p) => p.state === "solo", ask: () => "Copy the VM to the other host. It keeps serving clients.", done: (p) => `${p.pair} is protected` },
  {
    name: "Take snapshot", op: "snapshots", when: hasDisks, waits: true,
    field: "Name (optional)", body: (name) => ({ name }), ask: (p) => "Save the present state of the disks on both hosts." + keepsRunning(p),
    done: (p, here, { result }) => `Its name is ${result.name}` + (result.missing ? `. The other host does not have it yet: ${result.missing}` : ""),
  },
  {
    name: "Migrate", op: "migrate", waits: true, when: isProtected, body: (input, p) => ({ target: p.standby, role: "speaker" }), done: showPrimary,
    ask: (p) => `Move the VM to host ${p.standby}. Connections stay open. The VM is unprotected until it has been copied back.`,
  },
  {
    name: "Back up", path: (p, vm) => `/v1/hosts/${encodeURIComponent(vm.primary)}/pairs/${encodeURIComponent(p.pair)}/backup`, when: hasDisks, done: showPrinted,
    mayContinue: true, // under systemd, colod answers before the backup is made
    ask: (p) => "Write a backup into the folder _requested of backup.to. It keeps as many as backup.keep says, and the nightly ones stay." + keepsRunning(p),
  },
  { name: "Turn takeovers on", op: "maintenance", when: (p) => p.maintenance, body: () => ({ on: false }), ask: () => "Automatic actions resume. A takeover or start that was held happens now." },
  {
    name: "Reboot", op: "restart", danger: true, when: runs, body: () => ({ orderly: true }), done: (p) => `${p.pair} is booting`,
    ask: () => "The VM's operating system shuts down properly, and the VM starts again with its pending settings. Clients lose their connections. If it does not shut down, it is not killed.",
  },
  { name: "Hard reset", op: "reboot", danger: true, when: runs, ask: () => "Reset the VM, as the reset button of a computer does. Its operating system does not shut down first, so unsaved data is lost." },
  { name: "Fail over", op: "failover", danger: true, needsSamePrimary: true, when: isProtected, ask: (p) => `End the VM on host ${p.speaker}, so that host ${p.standby} takes over as after a fault. For planned work, use Migrate.` },
  { name: "Shut down", op: "stop", danger: true, when: runs, ask: () => "Shut the VM down. No host takes over, and clients are no longer served." },
];

// Operations on one snapshot.
const snapshotOperations = {
  rollback: (s) => ({
    name: "Roll back", op: `snapshots/${encodeURIComponent(s.name)}/rollback`, danger: true, title: (p) => `Roll ${p.pair} back to snapshot ${s.name}?`,
    ask: (p) => `${p.pair} returns to its state of ${moment(s.time)}, and loses everything that it has written since. ` +
      `If it runs, it is shut down first, and clients lose their connections. It then ${s.memory ? "resumes from the snapshot's memory" : "boots from the snapshot's disks"}. ` +
      "The present disks are kept as a new snapshot, so you can return to them.",
    done: (p, here, { result }) => `${p.pair} has the disks of ${s.name}. The replaced disks are snapshot ${result.name}` +
      (result.killed ? `. The VM was killed, because ${result.killed}` : "") + (result.booted ? `. It has booted instead of resuming: ${result.booted}` : ""),
  }),
  remove: (s) => ({
    name: "Delete", op: `snapshots/${encodeURIComponent(s.name)}`, method: "DELETE", danger: true, title: (p) => `Delete snapshot ${s.name} of ${p.pair}?`,
    ask: () => `The snapshot of ${moment(s.time)} is deleted from all hosts. This cannot be undone. The VM and its present disks are not changed.`,
    done: () => `Snapshot ${s.name} is deleted`,
  }),
};

export function makeSnapshotButtons(s) {
  if (!shown?.mayOperate) return [];
  // Only the command line gives a VM the disks of a deleted one, with --force.
  return (s.foreign ? ["remove"] : ["rollback", "remove"]).map((operation) => {
    const button = make("button", "plain small", snapshotOperations[operation](s).name);
    Object.assign(button.dataset, { operation, snapshot: s.name });
    return button;
  });
}

// The table's rows are replaced, so the listener is the table's.
$("snapshots").addEventListener("click", ({ target: { dataset } }) => {
  const s = shown.listSnapshots().find((s) => s.name === dataset.snapshot);
  if (s) operate(snapshotOperations[dataset.operation](s), "snapshot-outcome");
});

const hostOperations = {
  drain: (host) => ({ name: "Drain", ask: () => `Move all VMs away from host ${host}, so that you can work on it. Connections stay open. With two hosts, the VMs are unprotected until you resume it.` }),
  resume: (host) => ({ name: "Resume", ask: () => `Host ${host} takes VMs again, and those that were moved away return. Connections stay open.` }),
};

export function makeHostButton(h) {
  const operation = h.verdict.issues?.some((i) => i.code === "drained") ? "resume" : "drain";
  const button = make("button", "plain small", hostOperations[operation](h.name).name);
  Object.assign(button.dataset, { operation, host: h.name });
  return button;
}

$("hosts").addEventListener("click", ({ target: { dataset: { operation, host } } }) => {
  if (!host) return;
  const { name, ask } = hostOperations[operation](host);
  operate({ name, ask, path: () => `/v1/hosts/${encodeURIComponent(host)}/${operation}`, done: showPrinted },
    "host-outcome", { p: { pair: `host ${host}` }, changed() {} });
});

// awaitVM returns when no copy or other operation is in the way.
async function awaitVM(name, show) {
  for (; ; await sleep(500)) {
    const { busy } = await (await post(`/v1/pairs/${encodeURIComponent(name)}/wait`, { for: ["operation", "copy", "backup"], done: true })).json();
    if (!busy) return;
    show(`waiting, because ${busy}. Keep this page open until it has begun ...`, "quiet");
  }
}

// checkPrimary refuses if the VM has moved while the question was open. A failover cannot name its host.
async function checkPrimary(p) {
  const { speaker } = await getJSON(`/v1/pairs/${encodeURIComponent(p.pair)}`);
  if (speaker !== p.speaker) throw new Error(`${p.pair} no longer runs on host ${p.speaker}, so nothing was done`);
}

const viewers = [{ name: "Console", page: "console", when: (p, vm) => runs(p) && !vm.note }, { name: "Screen", page: "screen", when: (p) => runs(p) && p.screen }];

let shown = null; // what drawActions was called with last

for (const v of viewers) {
  v.link = make("a", "button", v.name);
  v.link.target = "_blank";
  $("actions").append(v.link);
}
for (const o of operations) {
  o.button = make("button", o.danger ? "plain bad" : "plain", o.name);
  o.button.addEventListener("click", () => operate(o));
  $("actions").append(o.button);
}
const elsewhere = make("span", "quiet");
$("actions").append(elsewhere);
$("confirm-no").addEventListener("click", () => $("confirm").close("no"));

// drawActions offers what fits the VM's state. changed is called after an operation.
export function drawActions(site, vm, role, listSnapshots, changed) {
  const p = vm.status;
  shown = { p, vm, here: site.node, mayOperate: role === "operate" && vm.here, listSnapshots, changed };
  $("actions").hidden = role !== "operate";
  for (const o of operations) o.button.hidden = !vm.here || !o.when(p, vm);
  for (const v of viewers) {
    v.link.hidden = !vm.here || !v.when(p, vm);
    v.link.href = `/${v.page}.html?pair=${encodeURIComponent(p.pair)}`;
  }
  // Hosts refuse operations from a host that has no part in the VM.
  elsewhere.hidden = vm.here;
  elsewhere.textContent = clean(`Host ${site.node} has no part in this VM. To operate it, open the page of host ${(vm.machine?.nodes || [vm.primary]).join(" or ")}.`);
}

async function askFirst(o, p, here) {
  set("confirm-title", o.title?.(p) ?? `${o.name}: ${p.pair}`);
  set("confirm-text", o.ask(p, here));
  set("confirm-yes", o.name, o.danger ? "danger" : "");
  set("confirm-label", o.field || "");
  $("confirm-field").hidden = !o.field;
  $("confirm-input").value = "";
  const dialog = $("confirm");
  dialog.returnValue = "no";
  dialog.showModal();
  await new Promise((done) => dialog.addEventListener("close", done, { once: true }));
  return dialog.returnValue === "yes";
}

async function operate(o, outcome = "action-outcome", { p, vm, here, changed } = shown) {
  if (!await askFirst(o, p, here)) return;
  // The answer may come when another VM is shown.
  const show = (text, mood) => set(outcome, `${o.name}${shown?.p.pair === p.pair ? "" : ` (${p.pair})`}: ${text}`, mood);
  show("in progress ...", "quiet");
  // An operation may take hours, so it has no deadline but the loss of contact. Its request stays
  // open even then, because a host that was only slow still sends the outcome.
  const showUnknown = () => show("contact with colod was lost, so the outcome is not known. See the events.", "problem");
  const lost = contact.ended.signal;
  lost.addEventListener("abort", showUnknown);
  try {
    const body = o.body?.($("confirm-input").value.trim(), p) ?? {};
    if (o.waits) await awaitVM(p.pair, show);
    if (o.needsSamePrimary) await checkPrimary(p);
    let last = null;
    const path = o.path?.(p, vm) ?? `/v1/pairs/${encodeURIComponent(p.pair)}/${o.op}`;
    for await (last of readLines(await post(path + "?detach=true", body, { method: o.method ?? "POST", signal: null }))) {
      if (last.error) throw new Error(last.error);
      const far = last.progress;
      if (far) show(far.what + (far.total ? `, ${bytes(far.done)} of ${bytes(far.total)}` : ""), "quiet");
    }
    if (!last || last.progress) throw new TypeError("the answer broke off");
    if (last.killed && o.op === "stop") throw new Error(`the VM was killed, because ${last.killed}`);
    if (o.mayContinue) show(`${o.done(p, here, last)}.`, "");
    else show(o.done ? `done. ${o.done(p, here, last)}.` : "done.", "good");
    const { textContent } = $(outcome);
    setTimeout(() => $(outcome).textContent === textContent && set(outcome, ""), SUCCESS_SHOWN);
  } catch (e) {
    if ((e.cause ?? e) instanceof TypeError) showUnknown(); // as fetch reports a broken connection
    else show(`failed at ${moment(Date.now()).slice(11)}: ${e.message}`, "problem");
  }
  lost.removeEventListener("abort", showUnknown);
  changed();
}
