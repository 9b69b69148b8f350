"use strict";
function addCopyButtons(root) {
  for (const command of root.querySelectorAll("dd code, .hint code")) {
    const button = Object.assign(document.createElement("button"), { type: "button", className: "copy", ariaLabel: "Copy " + command.textContent });
    command.after(button);
  }
}
async function copy({ target }) {
  if (!target.matches("button.copy")) return;
  try {
    await navigator.clipboard.writeText(target.previousSibling.textContent);
    target.classList.add("done");
  } catch {
    getSelection().selectAllChildren(target.previousSibling);
  }
}
// update replaces only the nodes that differ, so that a selection in the others survives. A new #stale restarts its timer.
function update(shown, next) {
  const children = [...next.childNodes];
  if (next.id === "stale" || shown.childNodes.length !== children.length || !shown.cloneNode().isEqualNode(next.cloneNode())) {
    shown.replaceWith(next);
  } else {
    [...shown.childNodes].forEach((child, i) => update(child, children[i]));
  }
}
async function refresh() {
  if (document.hidden) return;
  try {
    const response = await fetch(location.href, { signal: AbortSignal.timeout(12000) });
    if (!response.ok) throw new Error(response.statusText);
    const next = new DOMParser().parseFromString(await response.text(), "text/html");
    addCopyButtons(next);
    document.title = next.title;
    update(document.querySelector("main"), next.querySelector("main"));
  } catch {
    const main = document.querySelector("main");
    if (!main.classList.contains("stale")) document.title = "Stale: " + document.title;
    main.classList.add("stale");
  }
}
addCopyButtons(document);
(function again() { setTimeout(() => refresh().finally(again), 5000); })();
document.addEventListener("click", copy);
document.addEventListener("visibilitychange", refresh);
