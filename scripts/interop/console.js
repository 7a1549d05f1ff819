// console.js ADDRESS SECURED_ADDRESS PASSWORD SOURCE_PID SCREENSHOT_FOLDER
// Visits each page of `kagami console`, kills the source, and fails over with the keyboard alone.
"use strict";
const assert = require("node:assert/strict");
const { By, Key } = require("selenium-webdriver");
const { browser, click, count, holds, inspect, run, shows, tabTo, textOf, type } = require("./chromium.js");

const [address, securedAddress, password, sourcePid] = process.argv.slice(2);
const { origin } = new URL(address);

// scripts/bench/scripted.py reads these lines.
function tellTime(what, since, goalMs) {
  console.log(`time: ${what}: ${Date.now() - since} ms, goal ${goalMs} ms`);
}

async function open(path, text) {
  await browser.get(origin + path);
  await shows(text);
}

async function logsInOverTls() {
  await browser.get(securedAddress);
  await browser.findElement(By.name("password")).sendKeys("wrong", Key.ENTER);
  await shows("The password is wrong");
  await inspect("login");
  await browser.findElement(By.name("password")).sendKeys(password, Key.ENTER);
  await shows("The whole preview");
}

async function visitsCalmPages() {
  await browser.get(address);
  assert.equal(await browser.getCurrentUrl(), `${origin}/`, "the token leaves the address");
  const pages = [
    ["partitions", "/partitions", "orders-5"],
    ["groups", "/groups", "search-indexer"],
    ["clusters", "/clusters", "active controller"],
    ["runbook", "/runbook?name=source-lost", "DONE WHEN"],
    ["history", "/history", "Report"],
  ];
  for (const [name, path, text] of pages) {
    await open(path, text);
    await inspect(name);
  }
  await holds(() => browser.findElement(By.linkText("Report")).click().then(() => true), "the link to the report");
  await shows("Report of a drill");
  await inspect("report");
  await open("/", "Copying from paris");
  await inspect("now");
}

async function case32SeesTheSourceDie() {
  await browser.executeScript("window.isSamePage = true");
  const killed = Date.now();
  process.kill(Number(sourcePid), "SIGKILL");
  await shows("SOURCE UNREACHABLE");
  tellTime("the headline changed", killed, 10000);
  assert.ok(await browser.executeScript("return window.isSamePage"), "the page was loaded again");
  await shows("6 waiting for the source");
  await shows("You can fail over without paris");
  assert.equal(await count(".mirror > :not(.lead) .bad"), 0, "something red stands under the button");
  await inspect("now-silent");
  await open("/partitions", "Cause 1 · 6 partitions");
  assert.equal((await textOf("main")).split("has not answered").length, 2, "the cause stands once");
  await inspect("partitions-silent");
}

async function case35ReadsWithoutJavaScript() {
  await browser.sendDevToolsCommand("Emulation.setScriptExecutionDisabled", { value: true });
  const asked = Date.now();
  await open("/", "6 waiting for the source");
  tellTime("without JavaScript and without paris the page came", asked, 2500);
  await holds(() => browser.executeScript("return !document.querySelector('.scripted')"), "no script runs");
  await browser.sendDevToolsCommand("Emulation.setScriptExecutionDisabled", { value: false });
}

async function case33FailsOverByKeyboard() {
  const mayGoOn = () => browser.findElement(By.css("form button")).isEnabled();
  await open("/?span=day", "SOURCE UNREACHABLE");
  await tabTo("a[href^='/failover']");
  await type(Key.ENTER);
  await shows("to go on");
  await tabTo("[name=typed]");
  await type("d", Key.ENTER);
  assert.ok(!(await mayGoOn()), "half a name is enough");
  // What was typed, and the focus, must outlive an update.
  const updated = await textOf("#updated");
  await holds(async () => (await textOf("#updated")) !== updated, "an update");
  await type("r");
  assert.ok(await mayGoOn(), "the right name is not enough");
  await inspect("failover");
  await tabTo("form button");
  await type(Key.ENTER);
  await shows("Done after");
  await inspect("failover-done");
}

async function seesWhoHasNotArrived() {
  const hostile = "<img src=x> 'a' `b`";
  await click("Which groups have arrived?");
  await shows("0 of 3 groups. Not arrived: 3.");
  await shows("The groups of paris are not known");
  await inspect("groups-not-arrived");
  await click(hostile);
  await shows("NOT ARRIVED");
  assert.equal(await textOf("h2"), hostile);
  assert.equal((await browser.findElements(By.css("main img"))).length, 0, "a group id has become HTML");
  await inspect("group");
  await open("/", "mirror failback");
  await inspect("now-failed-over");
}

run([
  logsInOverTls,
  visitsCalmPages,
  case32SeesTheSourceDie,
  case35ReadsWithoutJavaScript,
  case33FailsOverByKeyboard,
  seesWhoHasNotArrived,
]);
