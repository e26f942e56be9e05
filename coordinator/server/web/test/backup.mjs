// A backup from the page at COLOD_URL, which is reloaded while the backup's systemd unit runs. The unit
// makes the file COLOD_GATE.reached, and waits for the file COLOD_GATE. COLOD_FAILURE is the error that
// the page is to show. Without it, the backup is to succeed.

import { existsSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { check, inBrowser, SOON } from "./browser.mjs";

const { COLOD_URL: url, COLOD_PAIR: pair, COLOD_GATE: gate, COLOD_FAILURE: failure } = process.env;
const text = (id) => `document.getElementById("${id}").textContent`;
const has = (id, words) => `${text(id)}.includes(${JSON.stringify(words)})`;

await inBrowser(async (open) => {
  const tab = await open(`${url}#vm=${pair}`), { page } = tab;
  const name = failure ? "backup-failure" : "backup-success";
  await tab.until(`${text("pair-state")}.startsWith("protected")`);
  await page.click("#actions button:text-is('Back up')");
  await page.click("#confirm-yes");
  await tab.until(has("action-outcome", "requested"));
  for (const end = Date.now() + SOON; !existsSync(`${gate}.reached`); await sleep(50)) check(Date.now() < end, "the unit has not started");
  await tab.picture(`${name}-requested`);
  check(!await page.evaluate(has("action-outcome", "done")), `a backup that is not made yet is reported as: ${await page.textContent("#action-outcome")}`);

  await page.reload();
  await tab.until(`${text("live")} === "live"`);
  writeFileSync(gate, "");

  if (failure) {
    await tab.until(`/Last backupfailed .* ago.*last success/.test(${text("machine")}) && ${has("machine", failure)} && ${has("events", failure)}`);
  } else {
    await tab.until(`/Last backup\\d[^a]* ago.*_requested/.test(${text("machine")}) && ${has("events", `A backup of ${pair} was written`)}`);
  }
  await tab.until(`!/backup/i.test(${text("notes")})`);
  await tab.picture(name);
  tab.clean(url, 10);
});
