// console-outage.js ADDRESS PASSWORD BROKER_PID SCREENSHOT_FOLDER
// Signs in as alice, freezes the standby's only broker, and fails over with a fence through the controller.
"use strict";
const assert = require("node:assert/strict");
const { By, Key } = require("selenium-webdriver");
const { browser, click, count, holds, inspect, run, shows, tabTo, textOf, type } = require("./chromium.js");

const [address, password, brokerPid] = process.argv.slice(2);

async function changes(selector) {
  const before = await textOf(selector);
  await holds(async () => (await textOf(selector)) !== before, `a change of ${selector}`);
}

async function signsIn() {
  await browser.get(address);
  await browser.findElement(By.name("user")).sendKeys("alice", Key.TAB, "wrong", Key.ENTER);
  await shows("The user or the password is wrong");
  await inspect("sign-in");
  await browser.findElement(By.name("password")).sendKeys(password, Key.ENTER);
  await shows("2 MIRRORING");
  assert.equal(await textOf(".user strong"), "alice");
  await inspect("signed-in");
}

async function keepsTheLastKnownState() {
  // The cluster has two mirrors, so the page shows the details only of a chosen one.
  await click("dr");
  await shows("If you fail over now");
  await browser.executeScript(`window.keptButton = true;
    new MutationObserver(() => (window.keptButton &&= !!document.querySelector("a[href^='/failover']")))
      .observe(document.body, { subtree: true, childList: true });`);
  process.kill(Number(brokerPid), "SIGSTOP");
  await shows("The controllers answer");
  assert.match(await textOf(".figure"), /^Last known .* ago/);
  await changes(".figure");
  assert.ok(await browser.executeScript("return window.keptButton"), "the button was gone for a while");
  assert.equal(await count("main .good"), 0, "something is still green");
  assert.doesNotMatch(await textOf("main"), /Not ready/);
  await inspect("now-last-known");
}

async function failsOverWithAFence() {
  await click("Fail over …");
  await shows("comes from the controllers");
  assert.equal(await count("[type=checkbox]:not(:checked)"), 1);
  await tabTo("[name=fence_source][value='']:checked");
  await type(Key.ARROW_DOWN);
  // The choice must outlive an update.
  await changes("#updated");
  assert.equal(await count("[name=fence_source][value=true]:checked"), 1);
  await inspect("failover-through-controllers");
  await browser.findElement(By.name("typed")).sendKeys("dr", Key.ENTER);
  await shows("Not writable yet");
  await inspect("failover-waits");
  process.kill(Number(brokerPid), "SIGCONT");
  await shows("The cluster tries to fence paris");
  await inspect("failover-fenced");
  await click("the status");
  await shows("Writable in this cluster");
  await inspect("now-fenced");
  await click("History");
  await shows("User:alice");
  await inspect("history-signed-in");
}

// As if from another tab: the open page must clear itself.
async function signsOut() {
  await browser.executeScript("fetch(document.querySelector('.user').action, { method: 'POST' })");
  await shows("Use your own SCRAM user");
}

run([signsIn, keepsTheLastKnownState, failsOverWithAFence, signsOut]);
