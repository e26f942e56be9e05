// The state of a VM in plain words. vm is a guest of GET /v1/overview.

import { age, make, sentence } from "/common.js";

// What people read for the names of states and roles, as in the command line (package pair, Word).
const words = { solo: "unprotected", standby: "ready", speaker: "primary" };
export const word = (name) => words[name] || name;
const moods = { protected: "good", checkpointing: "good", solo: "warn", syncing: "warn", switching: "warn", standby: "idle", stopped: "idle", idle: "idle" };
export const moodOf = (state) => moods[state] || "bad";

const isUp = (site, name) => site.hosts.some((h) => h.name === name && h.up);
const hasWitness = (host) => !host?.supervision?.some((p) => p.part === "arbiter" && p.state === "failed");

// whyUnprotected prefers the plainest cause: no other host answers.
function whyUnprotected(site, p) {
  const lost = p.peers.filter((o) => !o.up).map((o) => o.node);
  const alone = lost.length > 0 && !site.hosts.some((h) => h.up && h.name !== p.node);
  return alone ? `host ${lost.join(" and host ")} ${lost.length > 1 ? "do" : "does"} not answer` : p.reason.replace(/^not protected: /, "");
}

// judgeState returns a word for the state, its colour, and what it means.
function judgeState(site, vm) {
  const p = vm.status;
  if (vm.stale) return ["unknown", "bad", `No host of this VM can be reached from host ${site.node}. Its last known state is ${word(p.state)}.`];
  if (p.problem) return ["unknown", "bad", sentence(p.problem)];
  switch (p.state) {
    case "protected": case "checkpointing": // a checkpoint comes and goes many times a second
      if (p.maintenance) return ["protected", "warn", `Host ${p.standby} runs a copy, but does not take over automatically during maintenance.`];
      if (!hasWitness(site.hosts.find((h) => h.name === p.standby))) {
        return ["at risk", "bad", `Host ${p.standby} runs a copy, but cannot take over until it can use the witness again.`];
      }
      return ["protected", "good", `If host ${p.speaker} fails, host ${p.standby} takes over, and connections stay open.`];
    case "solo":
      return ["unprotected", "warn", `Not protected: a failure of host ${p.speaker} interrupts the service. ${sentence(whyUnprotected(site, p))}`];
    case "syncing":
      return ["syncing", "warn", "Not protected yet: the VM is being copied to the other host. It keeps serving clients."];
    case "stopped":
      return ["stopped", "idle", `The VM does not run. ${sentence(p.reason)}`];
    case "standby":
      if (!isUp(site, vm.primary)) return ["unknown", "bad", `The VM last ran on host ${vm.primary || "?"}, which does not answer. ${sentence(p.reason)}`];
      return ["unprotected", "warn", `The VM runs on host ${vm.primary}, and host ${p.node} has no copy.`];
    default:
      return [word(p.state), moodOf(p.state), sentence(p.reason)];
  }
}

export function judge(site, vm) {
  const p = vm.status;
  const [state, mood, why] = judgeState(site, vm);
  const paused = p.paused || p.halted;
  return { state, why, mood: paused && mood === "good" ? "warn" : mood, label: state + (paused ? ", paused" : "") + (p.maintenance ? ", maintenance" : "") };
}

export function describeBackup(p) {
  const b = p.last_backup;
  if (!b) return make("span", "quiet", "none recorded");
  return make("span", b.error ? "bad" : "", `${b.error ? "failed " : ""}${age(b.time)} ago`);
}
