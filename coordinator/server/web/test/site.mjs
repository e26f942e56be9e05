// The page on the secondary's host of a real pair (COLOD_URL), and on a host that has no part in it (COLOD_SPARE_URL).

import { readFile } from "node:fs/promises";
import { ask, check, inBrowser, LATER, note } from "./browser.mjs";

const { COLOD_URL: url, COLOD_SPARE_URL: spareURL, COLOD_PRIMARY_URL: primaryURL, COLOD_PAIR: pair, COLOD_PRIMARY: primary, COLOD_SECONDARY: secondary, COLOD_IP: ip } = process.env;
const text = (id) => `document.getElementById("${id}").textContent`;
const has = (id, ...all) => all.map((s) => `${text(id)}.includes(${JSON.stringify(s)})`).join(" && ");

await inBrowser(async (open) => {
  const tab = await open(url), { page } = tab;
  await page.evaluate("window.neverReloaded = true");
  const pictures = async (name, whole) => {
    await tab.picture(name, whole);
    await page.setViewportSize({ width: 360, height: 800 });
    await tab.picture(name + "-phone", whole);
    const wide = await page.evaluate("document.documentElement.scrollWidth");
    check(wide <= 360, `${name} is ${wide} pixels wide on a phone`);
    await page.setViewportSize({ width: 1280, height: 900 });
  };
  const confirm = async (name, id) => {
    await page.evaluate(`${text(id)} = ""`);
    await page.click("#confirm-yes");
    await tab.until(`${text(id)}.startsWith("${name}") && document.getElementById("${id}").className !== "quiet"`, LATER);
    const outcome = await page.textContent("#" + id);
    check(name === "Back up" ? outcome.includes("_requested") && !outcome.includes("failed") : outcome.startsWith(`${name}: done`), outcome);
  };
  const operate = async (name, input) => {
    await page.click(`#actions button:text-is('${name}')`);
    if (input) await page.fill("#confirm-input", input);
    await confirm(name, "action-outcome");
  };
  const pressAtSnapshot = (snapshot, name) => page.click(`#snapshots button[data-snapshot="${snapshot}"]:text-is('${name}')`);

  // The site.
  await tab.until(has("vms", pair, "protected", `${primary}, copy on ${secondary}`, "256 MiB", "mail", "wiki"));
  check(!await page.locator("#takeover").isVisible(), "a takeover is shown before there was one");
  await tab.until(`${has("hosts", "Host c", "Witnessup")} && ${text("hosts")}.match(/Memory for VMs[\\d.]+ .iB free.*?Disk space/g).length === 3`);
  await pictures("site");

  // The VM. Only the primary releases frames, takes checkpoints and has reports.
  const seesPrimary = async (t, host) => {
    await t.until(`${has("source", `from host ${host}`)} && ${has("machine", "256 MiB", "64 MiB", "52:54:00")}`);
    await t.until(`/Paused[\\d<].* %/.test(${text("cost")}) && !document.getElementById("cost-panel").hidden`);
    await t.until(`/^${host}.[1-9]\\d*$/.test(document.querySelector("#reports td").textContent)`);
    await t.until(`/^[1-9]/.test(document.querySelector(".chart output").textContent)`);
  };
  await page.click(`#vms a:text-is('${pair}')`);
  await seesPrimary(tab, primary);
  await tab.until(has("pair-reason", `If host ${primary} fails, host ${secondary} takes over`));
  await tab.until(has("cost", "Memory for the secondary768 MiB"));
  await tab.until(has("machine", ip));

  const spare = await open(`${spareURL}#vm=${pair}`);
  await seesPrimary(spare, primary);
  check(await spare.page.locator("main :is(#actions a, button):visible").count() === 0, "a host without a part offers operations");
  await spare.until(has("actions", "open the page of host a or b"));
  const { reports } = await spare.page.evaluate(async (path) => (await fetch(path)).json(), `/v1/overview/${pair}/details?node=${primary}`);
  check(reports.length > 0 && !reports.some((r) => r.bytes || r.request || r.remedy), "a host without a part gets the guest's bytes");
  spare.clean(spareURL, 5);
  await spare.page.close();

  // Operations ask first.
  await page.click("#actions button:text-is('Shut down')");
  await page.click("#confirm-no");
  await ask("in the guest", "echo old > /data/mark && sync");
  await operate("Take snapshot", "before-update");
  await ask("in the guest", "echo new > /data/mark && sync");
  await tab.until(has("snapshots", "before-update"));
  await operate("Back up");
  await tab.until(`/Last backup\\d+ s ago/.test(${text("machine")}) && ${has("events", `A backup of ${pair} was written`)}`);
  await ask("maintenance", "<b>new switch</b>");
  await tab.until(`${has("pair-state", "takeovers off")} && ${has("pair-reason", "<b>new switch</b>")}`);
  await operate("Turn takeovers on");
  await tab.until(`${text("pair-state")}.startsWith("protected")`);
  await pictures("vm");
  await page.click("#instruments summary");
  await pictures("instruments");

  // A divergence opens here, although the other host has it, and the report can be saved.
  await page.locator("#reports tr:has-text('GET /random') button").first().click();
  await tab.until(`${has("divergence-body", "GET /random", "Primary", "Secondary")} && document.querySelectorAll("#divergence mark").length > 1`);
  await pictures("divergence", false);
  const [saved] = await Promise.all([page.waitForEvent("download"), page.click("#divergence-export")]);
  check(/What would help most.*GET \/random/s.test(await readFile(await saved.path(), "utf8")), "the exported report has no verdict");
  await page.keyboard.press("Escape");
  await page.click("#instruments summary");

  // The console reaches the guest, and what the guest prints stays text.
  const terminal = await open(new URL(await page.getAttribute("#actions a:text-is('Console')", "href"), url).href);
  const converse = async (word) => {
    await terminal.until(`${text("live")} === "live"`);
    await ask("in the guest", `printf '\\r\\nwrong\\033[5D\\033[K\\033[1;31m<b>${word}</b>\\033[0m\\r\\n' > /dev/ttyS0`);
    await terminal.until(`${text("terminal")}.split("\\n").includes("<b>${word}</b>")`);
    await terminal.page.click("#terminal");
    await terminal.page.keyboard.type(`echo ${word}-typed`);
    await terminal.page.keyboard.press("Enter");
    await terminal.until(has("terminal", `${word}-typed`)); // the guest echoes it
  };
  await converse("before");
  await terminal.picture("console");
  terminal.clean(url, 3);
  tab.clean(url, 10);

  // The primary's host dies. The spare one goes first, or it would protect the VM again at once.
  await ask("kill host", "c");
  await tab.until(has("troubles", "cannot reach host c"));
  const dying = await open(primaryURL);
  await dying.until(has("vms", pair));
  await ask("kill host", primary);
  await tab.until(`${text("pair-state")}.startsWith("unprotected") && ${has("pair-reason", `only on host ${secondary}`, `host ${primary} does not answer`)}`, LATER);
  await tab.until(`${has("source", `from host ${secondary}`)} && ${has("roles", `${secondary}primary, this host`, `${primary}unreachable`)} && ${has("machine", ip)}`);
  await tab.until(has("snapshots", "before-update"));
  await tab.until(has("takeover-text", `${pair} moved to host ${secondary} at `, `because host ${primary} stopped answering. Clients waited `));
  await pictures("takeover");
  await dying.until(has("away", `Host ${primary} has not answered`, `The page of host ${secondary}`));
  await dying.picture("dead-host");
  await dying.page.close();
  await converse("after");
  await ask("end the load");

  await operate("Shut down");
  await tab.until(`${text("pair-state")}.startsWith("stopped")`);
  await tab.picture("stopped");
  await operate("Start");
  await ask("await the guest");
  const restarts = `${text("events")}.split("${pair} was restarted on request.").length`, before = await page.evaluate(restarts);
  await operate("Reboot");
  await tab.until(`${restarts} > ${before}`);
  await operate("Hard reset");
  await tab.until(has("events", `${pair} was reset on request.`));
  await page.click("#back");
  await tab.until(`${has("hosts", `Host ${primary}unreachable`)} && ${has("vms", "unprotected", `${secondary}, no copy`)}`);
  await tab.until(has("takeover-text", `${pair} moved`, "mail moved", "wiki moved"));
  await pictures("site-afterwards");

  // The lost host returns. A rollback and a deletion ask first, and Enter declines.
  await ask("heal");
  await page.click(`#vms a:text-is('${pair}')`);
  await tab.until(`${text("pair-state")}.startsWith("protected") && ${has("snapshots", "before-update")}`, LATER);
  await pressAtSnapshot("before-update", "Roll back");
  await tab.until(`${has("confirm-title", `Roll ${pair} back to snapshot before-update?`)} && ${has("confirm-text", "loses everything")}`);
  await tab.picture("rollback", false);
  await page.keyboard.press("Enter");
  await ask("await the guest");
  check(await ask("in the guest", "cat /data/mark") === "new", "the VM was rolled back without a confirmation");
  await pressAtSnapshot("before-update", "Roll back");
  await confirm("Roll back", "snapshot-outcome");
  await ask("await the guest");
  check(await ask("in the guest", "cat /data/mark") === "old", "the rollback has not changed the disk");
  await tab.until(`${has("snapshots", "replaced-")} && ${has("events", `${pair} was rolled back to snapshot before-update`)}`);
  await pictures("rolled-back");
  await pressAtSnapshot("before-update", "Delete");
  await tab.picture("delete-snapshot", false);
  await confirm("Delete", "snapshot-outcome");
  await tab.until(`!${has("snapshots", "before-update")} && ${has("events", `Snapshot before-update of ${pair} was deleted.`)}`);
  await page.click("#back");
  await tab.until(`[...document.querySelectorAll("#vms .pill")].filter((e) => e.textContent.startsWith("protected")).length === 3`, LATER);
  await pictures("site-healed");

  // Another host is drained and resumed from here.
  for (const name of ["Drain", "Resume"]) {
    await page.click(`#hosts button[data-host="${primary}"]:text-is('${name}')`);
    await confirm(`${name} (host ${primary})`, "host-outcome");
    await tab.until(has("events", name === "Drain" ? `Host ${primary} is being drained` : `Host ${primary} is no longer drained`));
    await pictures(name.toLowerCase());
  }
  check(await page.evaluate("window.neverReloaded"), "the page was reloaded");
  // A request may have been on its way to the host that died.
  await note(`complaints during the takeover: ${tab.problems.length}`);
  tab.problems = tab.problems.filter((p) => !/status of 503.*\/v1\/overview\//.test(p));
  tab.clean(url, 10);
});
