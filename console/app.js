/** @file Routes to a page by the URL fragment. */

import { onLost } from "./lib/api.js";
import { el } from "./lib/dom.js";
import { show, trouble } from "./parts/dialog.js";
import { build } from "./parts/frame.js";
import { comeBack, enter } from "./parts/signin.js";
import { activity, live } from "./pages/activity.js";
import { browse } from "./pages/browse.js";
import { buckets } from "./pages/buckets.js";
import { cluster } from "./pages/cluster.js";
import { connect } from "./pages/connect.js";
import { deleted } from "./pages/deleted.js";
import { object } from "./pages/object.js";
import { people } from "./pages/people.js";
import { settings } from "./pages/settings.js";
import { why } from "./pages/why.js";

/** @type {Record<string, (bucket: string, path: string, left: AbortSignal) => unknown>} */
const PAGES = { buckets, browse, object, deleted, settings, connect, people, activity, why, live, cluster: (_, __, left) => cluster(left) };

let leaving = new AbortController();

function route() {
  leaving.abort();
  leaving = new AbortController();
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  const [name, bucket = "", ...path] = location.hash.slice(2).split("/").map(decodeURIComponent);
  const page = PAGES[name] ?? buckets;
  Promise.resolve(page(bucket, path.join("/"), leaving.signal)).catch((error) => {
    if (error?.name !== "AbortError") show("Something went wrong", trouble(error));
  });
  scrollTo(0, 0);
}

async function start() {
  onLost(comeBack);
  await enter();
  build();
  addEventListener("hashchange", route);
  route();
}

start().catch((error) => document.body.replaceChildren(el("main", { class: "welcome" }, el("h1", { class: "brand" }, "Holdfast"), trouble(error),
  el("button", { type: "button", onclick: () => location.reload() }, "Try again"))));
