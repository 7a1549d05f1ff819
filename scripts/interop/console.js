// console.js ADDRESS SECURED_ADDRESS PASSWORD SOURCE_PID SCREENSHOT_FOLDER
// Visits each page of `kagami console`, kills the source, and fails over with the keyboard alone.
"use strict";
const assert = require("node:assert/strict");
const fs = require("node:fs");
const axe = require("axe-core");
const { By, Key } = require("selenium-webdriver");
const chrome = require("selenium-webdriver/chrome");

const [address, securedAddress, password, sourcePid, folder] = process.argv.slice(2);
const { origin } = new URL(address);
const LIMIT_MS = 60000;

const options = new chrome.Options().setChromeBinaryPath(process.env.CHROMIUM);
options.addArguments("--headless=new", "--no-sandbox", "--disable-dev-shm-usage", "--disable-gpu", "--no-proxy-server");
options.addArguments("--window-size=1280,1200");
options.setAcceptInsecureCerts(true);
const browser = chrome.Driver.createSession(options, new chrome.ServiceBuilder(process.env.CHROMEDRIVER).build());

// While the browser changes pages, a script can fail.
const holds = (condition, what) => browser.wait(() => condition().catch(() => false), LIMIT_MS, what, 100);
const textOf = (selector) => browser.executeScript("return document.querySelector(arguments[0]).innerText", selector);
const type = (...keys) => browser.actions().sendKeys(...keys).perform();
const isLoaded = () => browser.executeScript("return document.readyState === 'complete'");
const shows = (text) => holds(async () => (await textOf("main")).includes(text) && isLoaded(), `the text "${text}"`);

// scripts/bench/scripted.py reads these lines.
function tellTime(what, since, goalMs) {
  console.log(`time: ${what}: ${Date.now() - since} ms, goal ${goalMs} ms`);
}

async function open(path, text) {
  await browser.get(origin + path);
  await shows(text);
}

// In light and in dark: keeps a screenshot, and lets axe-core look for faults.
async function inspect(name) {
  // An update in the middle of a check could show axe-core half of one page and half of the next.
  await browser.executeScript("events?.close(); clearTimeout(watchdog)");
  await browser.executeScript(axe.source);
  for (const value of ["light", "dark"]) {
    const features = [{ name: "prefers-color-scheme", value }];
    await browser.sendDevToolsCommand("Emulation.setEmulatedMedia", { features });
    fs.writeFileSync(`${folder}/${name}-${value}.png`, await browser.takeScreenshot(), "base64");
    const faults = await browser.executeScript(`return axe.run({ preload: false }).then(({ violations }) =>
      violations.map((fault) => fault.id + " at " + fault.nodes[0].html))`);
    assert.deepEqual(faults, [], `${name}, ${value}: ${faults}`);
  }
  await browser.executeScript("follow()");
}

async function tabTo(selector) {
  for (let presses = 0; presses < 30; presses++) {
    await type(Key.TAB);
    if (await browser.executeScript("return document.activeElement.matches(arguments[0])", selector)) return;
  }
  assert.fail(`the keyboard does not reach ${selector}`);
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
  const click = (text) => holds(() => browser.findElement(By.linkText(text)).click().then(() => true), text);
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

async function main() {
  fs.mkdirSync(folder, { recursive: true });
  try {
    await logsInOverTls();
    await visitsCalmPages();
    await case32SeesTheSourceDie();
    await case35ReadsWithoutJavaScript();
    await case33FailsOverByKeyboard();
    await seesWhoHasNotArrived();
  } catch (error) {
    process.exitCode = 1;
    console.error(await textOf("main").catch(String), "\n", error.message);
  } finally {
    await browser.quit();
  }
}

main();
