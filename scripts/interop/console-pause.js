// console-pause.js ADDRESS ADDRESS_WITH_PASSWORD PASSWORD RESTART_FILE SOURCE_PID SCREENSHOT_FOLDER
// Comes from a wiki, watches 400 partitions, pauses one of two mirrors, and kills the source. Before that, it has the
// console with the password restarted, by creating RESTART_FILE.
"use strict";
const assert = require("node:assert/strict");
const { once } = require("node:events");
const fs = require("node:fs");
const http = require("node:http");
const { By, Key } = require("selenium-webdriver");
const { browser, click, holds, inspect, inspectOnPhone, run, shows, textOf, updates } = require("./chromium.js");

const [address, addressWithPassword, password, restartFile, sourcePid] = process.argv.slice(2);

async function signsInAgainAfterARestart() {
  await browser.get(addressWithPassword);
  await browser.findElement(By.name("password")).sendKeys(password, Key.ENTER);
  await shows("Copying from paris");
  fs.writeFileSync(restartFile, "");
  await shows("Sign in");
}

// For a browser, localhost and 127.0.0.1 are two sites.
async function comesFromAWiki() {
  const wiki = http.createServer((_, response) => {
    response.setHeader("content-type", "text/html");
    response.end(`<a href="${address}&from=wiki">console</a>`);
  });
  await once(wiki.listen(0, "127.0.0.1").unref(), "listening");
  await browser.get(`http://localhost:${wiki.address().port}/`);
  await click("console");
  await holds(async () => (await textOf("table")).split("· Ready").length === 3, "two mirrors that are ready");
  wiki.closeAllConnections();
  await inspectOnPhone("mirrors");
}

async function layouts() {
  const { metrics } = await browser.sendAndGetDevToolsCommand("Performance.getMetrics", {});
  return metrics.find(({ name }) => name === "LayoutCount").value;
}

// A layout of this table takes a slow machine long, and each row changes in each update.
async function laysManyPartitionsOutOnceAnUpdate() {
  await click("Partitions");
  await shows("402 partitions");
  await browser.sendDevToolsCommand("Performance.enable", {});
  await browser.executeScript("window.taken = 0; events.addEventListener('message', () => window.taken++)");
  const before = await layouts();
  for (let turn = 0; turn < 3; turn++) await updates();
  const each = ((await layouts()) - before) / (await browser.executeScript("return window.taken"));
  assert.ok(each <= 3, `${each} layouts for each update`);
}

async function pausesAndSeesTheSourceDie() {
  await click("Now");
  await click("pay");
  await shows("If you fail over now");
  await browser.findElement(By.xpath("//button[.='Pause']")).click();
  await shows("but paris answers the console");
  assert.match(await textOf(".mirror h2"), /pay/);
  assert.match(await textOf(".figure"), /s behind$/);
  assert.match(await textOf(".outlook"), /missing\s+not known/i);
  process.kill(Number(sourcePid), "SIGKILL");
  await shows("PAUSED, and the SOURCE is UNREACHABLE");
  assert.match(await textOf(".outlook"), /You can fail over without paris/);
  await inspect("paused-silent");
}

// The form has the defaults of the command.
async function failsOverWithTheFence() {
  await browser.findElement(By.css(".outlook a.danger")).click();
  await shows("to go on");
  await browser.findElement(By.name("typed")).sendKeys("pay", Key.ENTER);
  await shows("The cluster tries to fence paris");
}

run([
  signsInAgainAfterARestart,
  comesFromAWiki,
  laysManyPartitionsOutOnceAnUpdate,
  pausesAndSeesTheSourceDie,
  failsOverWithTheFence,
]);
