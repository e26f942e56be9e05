// The screen and keyboard of a real pair's guest in the pages of both nodes, which COLOD_PAGES names, before and after a takeover.

import { ask, check, inBrowser, LATER, note, showsColour } from "./browser.mjs";

await inBrowser(async (open) => {
  const tabs = [];
  for (const url of process.env.COLOD_PAGES.split(" ")) tabs.push(await open(url));

  const used = async (colour) => {
    await ask("paint", colour);
    for (const [i, tab] of tabs.entries()) {
      await tab.until(showsColour(colour), LATER);
      await tab.picture(`screen-${colour}-${i}`);
      const word = `${colour}${i}`;
      // A key may be lost if the guest is paused in that very moment. A person then ends the line and types the word again.
      let typed = "";
      for (let tries = 1; typed !== word && tries <= 3; tries++) {
        if (tries > 1) await note(`${word} was typed, and the guest read "${typed}"`);
        await ask("listen");
        await tab.page.bringToFront();
        await tab.page.locator("#screen canvas").click();
        await tab.page.keyboard.type(word, { delay: 20 });
        await tab.page.keyboard.press("Enter");
        typed = await ask("typed");
        for (let ends = 0; typed === "" && ends < 3; ends++) {
          await tab.page.keyboard.press("Enter");
          typed = await ask("typed");
        }
      }
      check(typed === word, `the guest reads ${typed}, and ${word} was typed`);
    }
    // Pasted text, and the keys of a phone. The second click is the key Enter.
    const { page } = tabs[0], text = `Paste_${colour} "1|2"`;
    await ask("listen");
    await page.fill("#text", text);
    for (let i = 0; i < 2; i++) await page.click("#type button");
    const read = await ask("typed");
    check(read === text, `the guest reads ${read}, and ${text} was pasted`);
  };
  await used("blue");
  await ask("kill");
  await used("green");
});
