// The page of a node over TLS: signing in, roles, values that change, divergences, an operation, a failover as it happens,
// and hostile words. COLOD_URL is the page; the tokens are in COLOD_READ and COLOD_OPERATE.

import { readFileSync } from "node:fs";
import { ask, check, inBrowser, SOON } from "./browser.mjs";

const { COLOD_URL: url, COLOD_OTHER_URL: otherURL, COLOD_READ: readToken, COLOD_OPERATE: operateToken } = process.env;

await inBrowser(async (open) => {
  const tab = await open(`${url}#vm=g`);
  const { page } = tab;
  const text = (id) => `document.getElementById("${id}").textContent`;
  const signIn = async (token) => {
    await tab.until(`!document.getElementById("login").hidden`);
    await page.fill("#token", token);
    await page.click("#login-form button");
    await tab.until(`${text("live")} === "live"`);
  };
  await tab.until(`${text("live")} === "not signed in"`);
  await tab.picture("login");

  // To look is not to operate.
  await signIn(readToken);
  await tab.until(`${text("who")} === "viewer, may read"`);
  await tab.until(`${text("pair-state")} === "protected"`);
  check(await page.locator("main button:visible, #actions a:visible").count() === 0, "the role read sees buttons");
  await tab.until(`document.querySelectorAll("#events li").length > 0`);

  // A screen says who may see it.
  const viewer = await open(`${url}screen.html?pair=g`);
  await viewer.until(`${text("why")}.includes("Sign in")`);
  const signedIn = await viewer.page.request.post(`${url}v1/session`, { data: { token: readToken }, headers: { Origin: new URL(url).origin } });
  check(signedIn.ok(), `signing in: ${signedIn.status()}`);
  await viewer.page.reload();
  await viewer.until(`${text("why")}.includes("needs the role operate")`);
  await viewer.page.close();

  // Values change.
  const first = await page.textContent("#charts");
  await tab.until(`${text("charts")} !== ${JSON.stringify(first)}`);
  await tab.until(`document.querySelector(".chart .line0").getAttribute("d").length > 20`);
  await tab.until(`/^([\\d.]+[kM]?\\/s){2}0\\/s$/.test(document.querySelector(".chart .values").textContent) && /^(\\d\\d:\\d\\d:\\d\\d){3}$/.test(document.querySelector(".chart .times").textContent)`);

  // Ages are right when the browser's clock is not.
  const clock = text("pair-since");
  await page.evaluate("const now = Date.now; Date.now = () => now() + 3 * 3600e3;");
  const shown = await page.evaluate(clock);
  await tab.until(`${clock} !== ${JSON.stringify(shown)}`);
  check(!/ h /.test(await page.evaluate(clock)), `ages with a browser's clock that is 3 hours ahead: ${await page.evaluate(clock)}`);

  // What is wrong with the node.
  await tab.until(`document.getElementById("troubles").hidden`);
  await ask("take state_dir away");
  await tab.until(`!document.getElementById("troubles").hidden && ${text("troubles")}.includes("cannot save events")`);
  await tab.picture("troubles");
  await ask("give state_dir back");
  await tab.until(`document.getElementById("troubles").hidden`);

  // Divergences and their reports.
  await ask("diverge", "12");
  await tab.until(`${text("checkpoints")}.includes("the copies differed")`);
  await tab.until(`document.querySelectorAll("#reports tbody tr").length > 0`);
  await ask("protected");

  // The bars and the table name a cause alike. The role read sees only the shape of the bytes.
  await page.click("#instruments summary");
  const bars = `document.querySelectorAll("#causes .bar").length`;
  await tab.until(`document.querySelectorAll("#reports tbody tr").length === 12 && ${bars} === 3`);
  const listed = (await page.locator("#reports td[data-name=Cause]").allTextContents()).map((name) => name.replace(" (likely)", ""));
  const barred = await page.locator("#causes .bar span:first-child").allTextContents();
  check(barred.every((bar) => listed.some((name) => bar.startsWith(`http (tcp 80): ${name}`))), `the bars have ${barred}, and the table has ${listed}`);

  // Another service has its own bar, with what its tolerance would have saved.
  await ask("diverge in IMAP");
  await tab.until(`${bars} === 4 && /imap \\(tcp 143\\): [^:]*?2The proposed tolerances would have saved 2 of 2 divergences in imap/.test(${text("causes")})`);
  await tab.picture("causes");
  const openDivergence = async () => {
    await page.locator("#reports tr:has-text('data (likely)'):has-text(':80') button").first().click();
    await tab.until(`${text("divergence-body")}.includes("Secondary")`);
    return (await page.locator("#divergence mark").allTextContents()).join();
  };
  const shapes = await openDivergence();
  check(shapes === "000000,000000", `the role read sees the marked bytes ${shapes}`);
  check((await page.textContent("#divergence-body")).includes("need the role operate"), "the role read is not told why it sees shapes");
  check(await page.locator("#export:visible, #divergence-export:visible").count() === 0, "the role read is offered the export");
  await page.keyboard.press("Escape");
  await page.click("#instruments summary");

  // Out, and in again with the other role.
  await page.click("#leave");
  await signIn(operateToken);
  await tab.until(`!document.getElementById("actions").hidden`);
  await tab.until(`document.querySelectorAll("#reports tbody tr").length > 0`);
  await page.click("#instruments summary");
  await tab.until(`${bars} === 4`);

  // The role operate sees the bytes, and they stay text.
  const marked = await openDivergence();
  check(marked === "012345,017311", `the marked bytes are ${marked}`);
  check((await page.textContent("#divergence-body")).includes("<img src=x onerror=alert(1)>.[2J") && await page.locator("#divergence img").count() === 0, "bytes of the VM are not shown as text");
  await tab.picture("divergence", false);
  await page.keyboard.press("Escape");

  await page.click("#actions button:text-is('Hard reset')");
  await tab.until(`document.getElementById("confirm").open`);
  await tab.picture("confirm");
  await page.click("#confirm-yes");
  await tab.until(`${text("action-outcome")}.startsWith("Hard reset: done")`);

  await tab.picture("light");
  await page.emulateMedia({ colorScheme: "dark" });
  await tab.picture("dark");
  await page.setViewportSize({ width: 420, height: 900 });
  await tab.picture("narrow");
  for (const width of [420, 360]) {
    await page.setViewportSize({ width, height: 900 });
    const wide = await page.evaluate("document.documentElement.scrollWidth");
    check(wide <= width, `the page is ${wide} pixels wide on a phone of ${width}`);
  }
  await page.setViewportSize({ width: 1280, height: 900 });
  await page.emulateMedia({ colorScheme: "light" });

  // Long words of people keep their place: nothing is pushed aside or far down.
  for (const id of ["node", "who", "pair-reason", "action-outcome"]) {
    const size = await page.evaluate(`(() => {
      const e = document.getElementById("${id}"), text = e.textContent;
      e.textContent = "W".repeat(10000);
      const size = [document.documentElement.scrollWidth, e.offsetHeight];
      e.textContent = text;
      return size;
    })()`);
    check(size[0] <= 1280 && size[1] < 200, `10,000 characters in ${id}: the page is ${size[0]} pixels wide, they are ${size[1]} high`);
  }

  // A failover, with a reason that is not to become markup or more.
  await ask("fail", "<img src=x onerror=alert(1)>\x1b[31m\u202e<script>alert(2)</script>");
  await tab.until(`[...document.querySelectorAll("#roles .node")].some((n) => n.textContent.startsWith("b") && n.textContent.includes("primary"))`);
  await tab.until(`/^g moved to host b at \\d\\d:\\d\\d, because its QEMU on host a ended unexpectedly\\. Clients waited/.test(${text("takeover-text")})`);
  check(await page.locator("#content > :visible").first().getAttribute("id") === "takeover", "the last takeover does not come first");
  check(!await page.locator("#raw-events").isVisible(), "the raw events are not folded away");
  await page.click("#raw summary");
  await tab.until(`${text("raw-events")}.includes("<img src=x")`);
  await ask("protected again");
  await tab.until(`${text("pair-state")} === "protected"`);
  await tab.picture("failover");
  await tab.until(`${text("source")} === "from host b" && ${bars} === 4`); // host a has counted them
  check(await page.locator("main img, main script, table img").count() === 0, "a reason became markup");
  check(!(await page.textContent("body")).includes("\u202e"), "a reason turns the text around");

  // Two more pages ask their questions now, and are confirmed when the VM has moved. They do not move it back.
  const late = {};
  for (const name of ["Migrate", "Fail over"]) {
    late[name] = await open(`${url}#vm=g`, { storageState: await page.context().storageState() });
    await late[name].page.click(`#actions button:text-is('${name}')`, { timeout: SOON });
  }
  await page.click("#actions button:text-is('Migrate')");
  await page.click("#confirm-yes");
  await tab.until(`${text("action-outcome")} === "Migrate: done. g runs on host a." && ${text("roles")}.startsWith("aprimary")`);
  await ask("protected");
  for (const [name, outcome] of [["Migrate", "done. g runs on host a."], ["Fail over", "g no longer runs on host b, so nothing was done"]]) {
    await late[name].page.click("#confirm-yes");
    await late[name].until(`${text("action-outcome")}.endsWith("${outcome}")`);
    const { speaker } = await (await page.request.get(`${url}v1/pairs/g`)).json();
    check(speaker === "a", `a late ${name} has moved the VM to host ${speaker}`);
    await late[name].page.close();
  }
  tab.clean(url, 10);

  // The console's terminal follows a line editor and a full-screen program, and drops the rest.
  for (const [printed, want] of [
    ["abd\b\x1b[@c\r\n\x1b]0;title\x07\x1b[?25l\x1b(B\u202eok", "abcd\nok"],
    ["old\x1b[2J\x1b[2;3Hx\x1b[Hy", "y \n  x"],
    ["1\r\n2\r\n3\x1b[2;3r\x1b[3;1H\n4", "1\n3\n4"],
    ["x".repeat(81), "x".repeat(80) + "\nx"],
    ["\x1b[99999999999;99999999999H\x1b[99999999999@\x1b[99999999999L\x1b[H\x1b]" + "a".repeat(255) + "ok", "ok"],
  ]) {
    const got = await page.evaluate(async (printed) => {
      const t = new (await import("/terminal.js")).Terminal();
      t.write(printed);
      return t.text().join("").trimEnd();
    }, printed);
    check(got === want, `the terminal shows ${JSON.stringify(got)}, want ${JSON.stringify(want)}`);
  }

  // Every state and alert is shown as the daemon has judged it, in the list and at the VM.
  const cases = JSON.parse(readFileSync(process.env.COLOD_OVERVIEWS, "utf8"));
  check(cases.length > 20, `only ${cases.length} overviews`);
  const colours = { ok: "good", off: "idle", notice: "notice", warning: "warn", critical: "bad" };
  const judged = await open(url);
  let served;
  await judged.page.route("**/v1/overview", (route) => route.fulfill({ json: served }));
  await judged.page.route("**/v1/overview/**", (route) => route.fulfill({ json: { points: [] } }));
  await judged.page.request.post(`${url}v1/session`, { data: { token: readToken }, headers: { Origin: new URL(url).origin } });
  for (const [i, { name, host, overview }] of cases.entries()) {
    served = { ...overview, witness: [`case ${i}.`] };
    if (i === 0) await judged.page.reload();
    const { pair, verdict } = overview.guests[0].status;
    const expect = async (selector, verdicts, texts) => {
      const pills = await judged.page.locator(`${selector} .pill`).evaluateAll((all) => all.map((e) => `${e.className}: ${e.textContent}`));
      const want = verdicts.map((v) => `pill ${colours[v.level]}: ${v.word}`);
      check(String(pills) === String(want), `${name} on ${host}: the page shows ${pills}, want ${want}`);
      const all = await judged.page.innerText("#content");
      for (const t of texts) check(!t || all.includes(t), `${name} on ${host}: the page lacks "${t}"`);
    };
    await judged.page.evaluate(`location.hash = "case=${i}"`);
    await judged.until(`${text("hosts")}.includes("case ${i}.")`);
    const others = [...overview.hosts.map((h) => h.verdict), overview.witness_verdict];
    await expect("#site", [...overview.guests.map((g) => g.status.verdict), ...others], others.flatMap((v) => [v.advice, ...(v.issues ?? []).flatMap((f) => [f.why, f.advice])]));
    await judged.page.evaluate(`location.hash = "vm=${pair}"`);
    await judged.until(`!document.getElementById("detail").hidden`);
    await expect("#detail", [verdict], [verdict, ...(verdict.issues ?? [])].flatMap((f) => [f.why, f.advice]));
    if (verdict.code === "damaged") await judged.picture("damaged");
  }
  judged.clean(url, cases.length);

  // A host without the VM lacks no reports. One that cannot answer does.
  const none = await judged.page.request.get(`${url}v1/overview/other/details?node=b&optional=true`);
  check(none.ok(), `a host without the VM answers ${none.status()}`);
  await judged.page.unroute("**/v1/overview");
  for (const [status, note] of [[200, "None recorded."], [503, "The reports of host b are missing."]]) {
    await judged.page.route("**/details?node=b*", (route) => route.fulfill({ status, json: status === 200 ? {} : { error: "no" } }));
    await judged.page.evaluate(`location.hash = "vm=g"`);
    await judged.page.reload();
    await judged.until(`${text("report-note")} === "${note}"`);
  }
  await judged.page.close();

  // Operations are detached from the page. A failed backup is shown, although only the events know of it.
  check(tab.requests.includes(`${url}v1/pairs/g/migrate?detach=true`), "a reload would cancel an operation");
  await ask("fail a backup", "the share is full");
  await tab.until(`/Last backupfailed \\d+ s ago.*the share is full/.test(${text("machine")})`);

  // Start reports the host that colod names.
  const starter = await open(`${url}#vm=g`, { storageState: await page.context().storageState() });
  const stopped = await (await page.request.get(`${url}v1/overview`)).json();
  stopped.guests[0].status.state = "stopped";
  await starter.page.route("**/v1/overview", (route) => route.fulfill({ json: stopped }));
  await starter.page.route("**/v1/pairs/g/start*", (route) => route.fulfill({ body: `{"speaker":"b"}\n` }));
  await starter.page.click("#actions button:text-is('Start')", { timeout: SOON });
  await starter.page.click("#confirm-yes");
  await starter.until(`${text("action-outcome")} === "Start: done. g runs on host b."`);

  // A failure has its time, a copy its progress, and a lost session its reason.
  await starter.page.route("**/v1/pairs/g/start*", (route) => route.fulfill({ status: 409, json: { error: "no room" } }));
  await starter.page.click("#actions button:text-is('Start')");
  await starter.page.click("#confirm-yes");
  await starter.until(`/^Start: failed at [\\d:]{8}: no room$/.test(${text("action-outcome")})`);
  await starter.page.click("#back");
  for (const [copying, want] of [[{ done: 0, total: 0 }, "just begun"], [{ done: 1 << 26, total: 1 << 28 }, "25 % of 256 MiB"]]) {
    stopped.guests[0].status.memory = { copying };
    await starter.until(`${text("vms")}.includes("Copying the memory: ${want}")`);
  }
  await starter.page.unroute("**/v1/overview");
  await starter.page.context().clearCookies();
  await starter.until(`${text("login-problem")}.startsWith("You were signed out") && ${text("live")} === "not signed in" && document.getElementById("away").hidden`);
  await starter.page.close();

  // The node goes away, and the page says so. Without api.listen on the other host, it names a tunnel.
  const tunnelled = await open("about:blank", { storageState: await page.context().storageState() });
  await tunnelled.page.route("**/v1/overview", (route) => route.fulfill({ json: { ...stopped, hosts: stopped.hosts.map((h) => ({ ...h, page: undefined })) } }));
  await tunnelled.page.goto(url);
  await tunnelled.until(`${text("live")} === "live"`);
  await ask("stop");
  await tab.until(`${text("live")} === "not answering" && ${text("away")}.includes("The page of host b")`);
  await tunnelled.until(`${text("away")}.includes("page.sock root@b")`);
  const link = await page.getAttribute("#away a", "href");
  check(link === `${otherURL}#vm=g`, `the link to the other host is ${link}`);
});
