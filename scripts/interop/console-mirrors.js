// console-mirrors.js ADDRESS SOURCE_PID SCREENSHOT_FOLDER
// Looks at two mirrors of one source, kills the source, and fails over both at once.
"use strict";
const assert = require("node:assert/strict");
const { By, Key } = require("selenium-webdriver");
const { browser, click, holds, inspect, run, shows, textOf } = require("./chromium.js");

const [address, sourcePid] = process.argv.slice(2);
const showsTwice = (text) => holds(async () => (await textOf("table")).split(text).length === 3, `twice "${text}"`);

async function seesBothOnOneScreen() {
  await browser.get(address);
  await showsTwice("Copying from paris");
  const height = await browser.executeScript("return document.querySelector('main').offsetHeight");
  assert.ok(height < 1000, `the page takes ${height} pixels`);
  await inspect("mirrors");
  await click("pay");
  await shows("If you fail over now");
  await inspect("mirrors-one-chosen");
}

async function failsOverBoth() {
  await click("Now");
  process.kill(Number(sourcePid), "SIGKILL");
  await showsTwice("SOURCE UNREACHABLE");
  await inspect("mirrors-silent");
  await click("Fail over all 2 mirrors of paris …");
  await shows("to go on");
  await inspect("mirrors-failover");
  await browser.findElement(By.name("typed")).sendKeys("berlin", Key.ENTER);
  await shows("2 of 2 mirrors done");
  await inspect("mirrors-failover-done");
  await click("Now");
  await showsTwice("Clients must connect to berlin");
  await inspect("mirrors-failed-over");
}

run([seesBothOnOneScreen, failsOverBoth]);
