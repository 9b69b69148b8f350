"use strict";
async function refresh() {
  const main = document.querySelector("main");
  if (document.hidden || !getSelection().isCollapsed) return;
  try {
    const response = await fetch(location.href, { signal: AbortSignal.timeout(12000) });
    if (!response.ok) throw new Error(response.statusText);
    const next = new DOMParser().parseFromString(await response.text(), "text/html");
    document.title = next.title;
    main.replaceWith(next.querySelector("main"));
  } catch {
    if (!main.classList.contains("stale")) document.title = "Stale: " + document.title;
    main.classList.add("stale");
  }
}
(function again() { setTimeout(() => refresh().finally(again), 5000); })();
document.addEventListener("visibilitychange", refresh);
