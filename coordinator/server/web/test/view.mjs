// Pages of reports in files, as they open from a mail or a disk. COLOD_PAGES are their paths, one a line; a picture has the
// name of its page.

import { basename } from "node:path";
import { pathToFileURL } from "node:url";
import { ask, inBrowser } from "./browser.mjs";

await inBrowser(async (open) => {
  for (const path of process.env.COLOD_PAGES.split("\n")) {
    const url = pathToFileURL(path).href;
    const name = basename(path, ".html");
    const tab = await open(url);
    await tab.until(`document.querySelector("h1") && document.querySelectorAll("h2").length > 1`);
    const seen = await tab.page.evaluate(`({
      details: document.querySelectorAll("details").length, marks: document.querySelectorAll("mark").length,
      causes: document.querySelectorAll("section").length, bars: document.querySelectorAll("svg rect").length,
      scripts: document.scripts.length })`);
    await tab.picture(name, false);
    // A phone shows what to do about the first cause, and that is no longer than its text needs.
    await tab.page.setViewportSize({ width: 390, height: 844 });
    const phone = await tab.page.evaluate(`(() => {
      const advice = document.querySelector("section > p:last-of-type").getBoundingClientRect();
      return document.documentElement.scrollWidth <= 390 && advice.right <= 390 && advice.height < 200;
    })()`);
    await tab.picture(name + "-phone", false);
    await ask("seen", JSON.stringify({ name, phone, ...seen }));
    tab.clean(url);
    await tab.page.close();
  }
});
