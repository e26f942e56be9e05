// How the daemon's verdicts look. The page judges nothing itself, and prints their texts as they are.

import { age, make } from "/common.js";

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

// findBackup returns the newest backup, or a regular one that has failed since.
export const findBackup = ({ last_backup: regular, newest_backup: any }) => (!any || Date.parse(regular?.time) > Date.parse(any.time) ? regular : any);

export function describeBackup(p) {
  const b = findBackup(p);
  if (!b) return make("span", "quiet", "none recorded");
  return make("span", b.error ? "bad" : "", `${b.error ? "failed " : ""}${age(b.time)} ago`);
}
