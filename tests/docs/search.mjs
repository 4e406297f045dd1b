// search.mjs SITE: searches the built manual for each term of search.tsv, with the site's own
// library and index. The term's page must be among the first three results.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { createContext, runInContext } from "node:vm";

const RESULTS = 3;
const site = process.argv[2];
const browser = createContext({ console });
runInContext("var window = globalThis; window.search = {};", browser);
for (const prefix of ["elasticlunr", "searchindex"]) {
  const file = readdirSync(site).find((name) => name.startsWith(prefix));
  runInContext(readFileSync(join(site, file), "utf8"), browser);
}
const { elasticlunr, search } = browser;
const index = elasticlunr.Index.load(search.index);

const rows = readFileSync(new URL("search.tsv", import.meta.url), "utf8")
  .trim()
  .split("\n");
for (const [term, page] of rows.map((row) => row.split("\t"))) {
  const found = index.search(term, search.search_options).slice(0, RESULTS);
  const urls = found.map((result) => search.doc_urls[result.ref]);
  if (!urls.some((url) => url.startsWith(page.replace(/\.md$/, ".html")))) {
    console.error(`error: a search for \`${term}\` does not find ${page}, but: ${urls.join(" ")}`);
    process.exitCode = 1;
  }
}
if (!process.exitCode) console.log(`all ${rows.length} search terms find their pages`);
