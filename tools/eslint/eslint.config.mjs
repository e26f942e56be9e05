// ESLint's recommended rules, for each JavaScript file that release e72ed8ef did not have.

import js from "@eslint/js";
import globals from "globals";

export default [
  {
    ignores: [
      ".cache/", "dist/", "receipts/",
      // The files of e72ed8ef. Add none.
      "coordinator/server/web/assets/{actions,app,causes,chart,common,console,divergence,events,screen,site,terminal,vm,words}.js",
      "coordinator/server/web/test/{browser,live,page,screen,site,view}.mjs",
    ],
  },
  js.configs.recommended,
  { files: ["**/*.js"], languageOptions: { globals: globals.browser } },
  // The scripts of the tests run in Node.js, and pass functions into the browser.
  { files: ["**/*.mjs"], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
];
