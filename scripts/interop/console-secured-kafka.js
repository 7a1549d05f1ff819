// console-secured-kafka.js ADDRESS PASSWORD SCREENSHOT_FOLDER
// Signs in as alice over TLS, looks up a partition, fails over from a Kafka that still runs, and fences it later.
"use strict";
const assert = require("node:assert/strict");
const { By, Key } = require("selenium-webdriver");
const { browser, click, count, holds, inspect, inspectOnPhone, run, shows, textOf } = require("./chromium.js");

const [address, password] = process.argv.slice(2);
const cell = (label) => textOf(`td[data-label='${label}']`);

async function seesThatTheMirrorIsReady() {
  await browser.get(address);
  await browser.findElement(By.name("user")).sendKeys("alice", Key.TAB, password, Key.ENTER);
  await shows("Ready. Checked: coverage");
  await inspectOnPhone("now");
  await click("Clusters");
  await shows("active controller");
  await inspectOnPhone("clusters");
}

async function findsAPartitionWithBothOffsets() {
  for (const typed of ["orders-1", "ORDERS-1", "orders-1 "]) {
    await browser.get(`${address}partitions`);
    await browser.findElement(By.name("topic")).sendKeys(typed, Key.ENTER);
    await shows("1 partition · page");
    assert.equal(await textOf("tbody th"), "orders-1");
  }
  await holds(async () => (await cell("Source offset")) === "7" && (await cell("Offset here")) === "7", "both offsets");
  await inspectOnPhone("partitions");
}

async function submits(result) {
  await browser.findElement(By.name("typed")).sendKeys("dr", Key.ENTER);
  await shows(result);
}

async function failsOverAndFencesLater() {
  await click("Now");
  await click("Fail over …");
  await shows("It does not fence paris while the leaders there answer");
  await inspectOnPhone("failover");
  await submits("Done after");
  await click("Now");
  await click("Fence paris …");
  await shows("Writable at berlin already");
  assert.equal(await count("[name=fence_source][value=true]:checked"), 1, "the form does not fence");
  await submits("The fence of paris is ordered");
  await inspect("fence-ordered");
  await click("the status");
  await shows("A fence at paris refuses writes to orders");
  assert.equal(await count("a[href*=fence_source]"), 0, "the fence is still offered");
  await click("History");
  await shows("ordered the fence of the source");
  assert.match(await textOf("tbody"), /User:alice/);
  assert.doesNotMatch(await textOf("tbody"), /changed nothing/);
  await inspectOnPhone("history");
}

run([seesThatTheMirrorIsReady, findsAPartitionWithBothOffsets, failsOverAndFencesLater]);
