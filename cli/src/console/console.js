// Keeps the page current. Everything works without this script too.
"use strict";

// A preview takes some seconds while a broker hangs.
const STALE_AFTER_MS = 15000;

// Changes only what differs. So the focus stays, and a screen reader hears only news. The text in the range `selected`
// stays too.
function patch(old, fresh, selected) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeName !== fresh.nodeName || old.dataset?.keep !== fresh.dataset?.keep) {
    old.replaceWith(fresh.cloneNode(true));
  } else if (old.nodeType === Node.TEXT_NODE) {
    if (!selected?.intersectsNode(old)) old.data = fresh.data;
  } else if (!old.dataset.keep) {
    for (const { name } of [...old.attributes]) {
      if (!fresh.hasAttribute(name)) old.removeAttribute(name);
    }
    for (const { name, value } of fresh.attributes) {
      if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    }
    fresh.childNodes.forEach((child, index) => {
      if (old.childNodes[index]) patch(old.childNodes[index], child, selected);
      else old.append(child.cloneNode(true));
    });
    while (old.childNodes.length > fresh.childNodes.length) old.lastChild.remove();
  }
}

// The server checks the typed name too.
function guardButtons() {
  for (const input of document.querySelectorAll("[data-expect]")) {
    input.form.querySelector("button").disabled = input.value !== input.dataset.expect;
  }
}

// The newest form of each part. A text that was selected catches up from here.
const parts = new Map();
let events;
let watchdog;

function showStale(isStale) {
  document.getElementById("stale").hidden = !isStale;
}

function expectEvent() {
  clearTimeout(watchdog);
  watchdog = setTimeout(() => showStale(true), STALE_AFTER_MS);
}

function take(event) {
  const template = document.createElement("template");
  template.innerHTML = event.data;
  for (const part of template.content.children) parts.set(part.id, part);
  // Only once, because each look at the selection after a change makes the browser lay the whole page out again.
  const selection = getSelection();
  const selected = selection.isCollapsed ? null : selection.getRangeAt(0);
  for (const [id, part] of parts) patch(document.getElementById(id), part, selected);
  guardButtons();
  showStale(false);
  expectEvent();
}

// A browser has only six connections to one server, so a hidden tab gives its connection back.
function follow() {
  events?.close();
  if (document.hidden || !document.getElementById("updated")) return;
  events = new EventSource(location.href);
  events.onmessage = take;
  events.addEventListener("signed-out", () => location.reload());
  events.onerror = () => showStale(true);
  expectEvent();
}

async function copy({ target }) {
  if (!target.dataset?.copy) return;
  target.textContent = await navigator.clipboard.writeText(target.dataset.copy).then(() => "Copied", () => "Refused");
  setTimeout(() => (target.textContent = "Copy"), 2000);
}

document.documentElement.classList.add("scripted");
document.addEventListener("input", guardButtons);
document.addEventListener("click", copy);
document.addEventListener("visibilitychange", follow);
guardButtons();
follow();
