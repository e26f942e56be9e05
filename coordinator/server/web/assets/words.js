// How the daemon's verdicts look. The page judges nothing itself, and prints their texts as they are.

import { age, bytes, duration, make } from "/common.js";

// What people read for the names of states and roles, as in the command line (package pair, Word).
const words = { solo: "unprotected", standby: "ready", speaker: "primary" };
export const word = (name) => words[name] || name;

// A level of a later release counts as a warning.
const moods = { ok: "good", off: "idle", info: "", notice: "notice", critical: "bad" };
export const moodOf = (level) => moods[level] ?? "warn";
export const isUrgent = ({ level }) => ["warn", "bad"].includes(moodOf(level));

export const makePill = (verdict) => make("span", "pill " + moodOf(verdict.level), verdict.word);

// makeFinding shows a verdict or one of its issues, with its advice.
export const makeFinding = (f) => make("p", "finding " + moodOf(f.level), make("span", "", f.why), f.advice ? make("span", "quiet", " " + f.advice) : null);

// listProgress tells how far the work under way is.
export function listProgress(p) {
  const far = (c) => (!c.total ? "just begun" : `${Math.round(100 * c.done / c.total)} % of ${bytes(c.total)}` + (c.rate && c.left_s ? `, ${bytes(c.rate)}/s, ${duration(c.left_s)} left` : ""));
  const disk = p.disks?.copying, memory = p.memory?.copying;
  return [
    p.queue && `Its copy waits in place ${p.queue.place}` + (p.queue.left_s ? `. All VMs of host ${p.node} are protected in about ${duration(p.queue.left_s)}` : ""),
    disk && `${disk.comparing ? "Comparing" : "Copying"} disk ${disk.disk}: ${far(disk)}`,
    p.disks?.verifying && `Comparing disk ${p.disks.verifying.disk}: ${far(p.disks.verifying)}`,
    memory && `Copying the memory: ${far(memory)}` + (memory.slowed_percent ? `. The VM runs ${memory.slowed_percent} % slower until the copy ends` : ""),
    p.backup && (p.backup.total ? `Backup, ${p.backup.phase} disk ${p.backup.disk}: ${far(p.backup)}` : "A backup has begun"),
  ].filter(Boolean);
}

// findBackup returns the newest backup, or one that has failed since. Only the timeline knows the failure of a requested backup.
export function findBackup({ pair, last_backup: regular, newest_backup: any }, timeline) {
  const e = timeline?.entries.findLast((e) => e.vm === pair && ["backed-up", "backup-failed", "deleted"].includes(e.kind));
  const failed = e?.kind === "backup-failed" ? { time: e.time, error: e.what } : null;
  return [any, regular, failed].filter(Boolean).sort((a, b) => Date.parse(b.time) - Date.parse(a.time))[0];
}

export function describeBackup(p, timeline) {
  const b = findBackup(p, timeline);
  if (!b) return make("span", "quiet", "none recorded");
  if (!b.error) return make("span", "", `${age(b.time)} ago`);
  return make("span", "bad", `failed ${age(b.time)} ago`, p.newest_backup ? make("div", "quiet", `last success ${age(p.newest_backup.time)} ago`) : null);
}
