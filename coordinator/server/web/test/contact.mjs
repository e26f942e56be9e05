// The page, the console and the screen of a host that stops answering and returns. COLOD_URL is the
// host's page, COLOD_PROXY_URL the same page behind nginx, and COLOD_OTHER_URL the other host's page.
// The fault lasts for COLOD_OUTAGE seconds at least.

import { ask, check, inBrowser, LATER, note, showsColour } from "./browser.mjs";

const {
  COLOD_URL: url, COLOD_PROXY_URL: proxyURL, COLOD_OTHER_URL: otherURL, COLOD_PAIR: pair,
  COLOD_HOST: host, COLOD_OTHER_HOST: otherHost, COLOD_FAULT: fault, COLOD_OUTAGE: outage,
} = process.env;
const text = (id) => `document.getElementById("${id}").textContent`;
const isLive = `${text("live")} === "live" && document.getElementById("away").hidden`;
const seconds = (ms) => (ms / 1000).toFixed(1) + " s";

const DEADLINE = 5000; // milliseconds, as the manual says

// startStopwatch runs in the page. It measures from the host's last answer to the notice, which
// covers every moment at which the fault could have come. It counts a chain of the page's own
// timers, because a busy machine delays those at least as much as it delays the page's deadline.
function startStopwatch() {
  const TICK = 50, watch = window.watch = { silence: 0, lost: null, back: null };
  const { fetch } = window;
  window.fetch = async (...args) => {
    const answer = await fetch(...args);
    if (answer.ok) watch.silence = 0;
    return answer;
  };
  const tick = () => {
    watch.silence += TICK;
    const state = document.getElementById("live").textContent, isAway = !document.getElementById("away").hidden;
    if (state === "not answering" && isAway && (!watch.lost || watch.back)) {
      watch.lost = { silence: watch.silence, time: Date.now() };
      watch.back = null;
    }
    if (state === "live" && !isAway && watch.lost) watch.back ??= Date.now();
    setTimeout(tick, TICK);
  };
  tick();
}

await inBrowser(async (open) => {
  // The three views of one way share their connections and their session, as in a person's browser.
  const views = [];
  for (const [way, base] of [["direct", url], ["nginx", proxyURL]]) {
    const first = await open(`${base}#vm=${pair}`);
    for (const [kind, path] of [["page", `#vm=${pair}`], ["console", `console.html?pair=${pair}`], ["screen", `screen.html?pair=${pair}`]]) {
      views.push({ kind, path, name: `${kind}-${way}`, tab: kind === "page" ? first : await first.openBeside(base + path) });
    }
  }
  const tabsOf = (kind) => views.filter((v) => v.kind === kind).map((v) => v.tab);

  // A view that says "live" has to show the VM of this moment, too.
  const use = async (primary, colour, code) => {
    for (const { tab } of views) await tab.until(isLive, LATER);
    for (const tab of tabsOf("page")) {
      await tab.until(`${text("pair-state")}.startsWith("protected") && ${text("roles")}.startsWith("${primary}primary")`, LATER);
      await tab.until(`!document.querySelector("#actions button:disabled")`);
    }
    await ask("in the guest", `printf '\\033[${code}m\\033[2J' > /dev/tty1`);
    for (const tab of tabsOf("screen")) await tab.until(showsColour(colour));
    for (const [i, tab] of tabsOf("console").entries()) {
      const word = `${fault}-${colour}-${i}`;
      await tab.until(isLive);
      await tab.page.fill("#text", word);
      await tab.page.click("#type button");
      await tab.until(`${text("terminal")}.includes("${word}")`); // the VM echoes it
    }
  };
  await note("all views are open");
  await use(host, "blue", 44);
  await note("all views show the VM");
  for (const { tab } of views) await tab.page.evaluate(startStopwatch);
  for (const tab of tabsOf("page")) await tab.page.click("#actions button:text-is('Shut down')");

  const began = Date.now();
  await ask("fault");
  for (const { tab } of views) await tab.until("watch.lost && !watch.back");
  for (const { tab, name, path } of views) {
    const { silence, time } = await tab.page.evaluate("watch.lost");
    await note(`${name}: said so ${seconds(time - began)} after the fault began, and ${seconds(silence)} after the last answer by its own timers`);
    check(silence <= DEADLINE, `${name} has waited ${seconds(silence)} for its host`);
    const offered = await tab.page.locator(":is(button:enabled, a.button):visible:not(#confirm-no)").allTextContents();
    check(offered.length === 0, `without contact, ${name} offers ${offered}`);
    check(await tab.page.getAttribute("#away a", "href") === otherURL + path, `${name} does not link to the other host`);
  }
  for (const tab of tabsOf("page")) await tab.page.click("#confirm-no");
  for (const tab of tabsOf("screen")) await tab.until(showsColour("blue", "not answering"));

  // The age of what is shown grows, and the link leads to a page that knows of the takeover.
  await ask("await the takeover");
  for (const { tab, name } of views) {
    await tab.until(`Date.now() - watch.lost.time >= ${outage * 1000} && /is (\\d\\d s|\\d+ min \\d+ s) old/.test(${text("away")})`, LATER);
    check(await tab.page.evaluate(`!watch.back && ${text("live")} === "not answering"`), `${name} has claimed contact with the lost host`);
    await tab.picture(`${fault}-${name}-lost`, false);
  }
  const elsewhere = await open(await views[0].tab.page.getAttribute("#away a", "href"));
  await elsewhere.until(`${isLive} && ${text("roles")}.startsWith("${otherHost}primary")`);
  await elsewhere.page.close();

  const healed = Date.now();
  await ask("heal");
  for (const { tab, name } of views) {
    await tab.until("watch.back"); // a reload would have ended the stopwatch
    await note(`${name}: live again ${seconds(await tab.page.evaluate("watch.back") - healed)} after the repair began`);
  }
  await ask("await protection");
  await use(otherHost, "green", 42);
  for (const { tab, name } of views) {
    await tab.picture(`${fault}-${name}-back`, false);
    const thrown = tab.problems.filter((p) => p.startsWith("exception"));
    check(thrown.length === 0, `${name} has failed: ${thrown}`);
  }
});
