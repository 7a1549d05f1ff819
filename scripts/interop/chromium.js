// Drives Chromium for the tests of the console. The program's last argument is the folder for screenshots.
"use strict";
const assert = require("node:assert/strict");
const fs = require("node:fs");
const axe = require("axe-core");
const { By, Key } = require("selenium-webdriver");
const chrome = require("selenium-webdriver/chrome");

const folder = process.argv.at(-1);
const LIMIT_MS = 60000;

const options = new chrome.Options().setChromeBinaryPath(process.env.CHROMIUM);
options.addArguments("--headless=new", "--disable-dev-shm-usage", "--disable-gpu", "--no-proxy-server");
options.addArguments("--disable-quic", "--no-first-run", "--disable-background-networking");
options.addArguments("--disable-component-update", "--disable-sync", "--window-size=1280,1200");
if (process.getuid() === 0) options.addArguments("--no-sandbox");
options.setAcceptInsecureCerts(true);
const browser = chrome.Driver.createSession(options, new chrome.ServiceBuilder(process.env.CHROMEDRIVER).build());

// While the browser changes pages, a script can fail.
const holds = (condition, what) => browser.wait(() => condition().catch(() => false), LIMIT_MS, what, 100);
const textOf = (selector) => browser.executeScript("return document.querySelector(arguments[0]).innerText", selector);
const type = (...keys) => browser.actions().sendKeys(...keys).perform();
const isLoaded = () => browser.executeScript("return document.readyState === 'complete'");
const shows = (text) => holds(async () => (await textOf("main")).includes(text) && isLoaded(), `the text "${text}"`);
const click = (text) => holds(() => browser.findElement(By.linkText(text)).click().then(() => true), text);
const count = async (selector) => (await browser.findElements(By.css(selector))).length;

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

// At a phone's width, no cell may need scrolling sideways.
async function inspectOnPhone(name) {
  const phone = { width: 390, height: 1400, deviceScaleFactor: 1, mobile: true };
  await browser.sendDevToolsCommand("Emulation.setDeviceMetricsOverride", phone);
  const hidden = await browser.executeScript(`return [...document.querySelectorAll("tbody tr > *")]
    .filter((cell) => cell.getBoundingClientRect().right > 390).map((cell) => cell.innerText)`);
  assert.deepEqual(hidden, [], `${name} hides ${hidden}`);
  await inspect(`${name}-phone`);
  await browser.sendDevToolsCommand("Emulation.clearDeviceMetricsOverride", {});
}

async function updates() {
  const before = await textOf("#updated");
  await holds(async () => (await textOf("#updated")) !== before, "an update");
}

async function tabTo(selector) {
  for (let presses = 0; presses < 30; presses++) {
    await type(Key.TAB);
    if (await browser.executeScript("return document.activeElement.matches(arguments[0])", selector)) return;
  }
  assert.fail(`the keyboard does not reach ${selector}`);
}

async function run(steps) {
  fs.mkdirSync(folder, { recursive: true });
  try {
    // On a busy machine, axe-core needs more than the default of 30 s.
    await browser.manage().setTimeouts({ script: 2 * LIMIT_MS });
    for (const step of steps) await step();
  } catch (error) {
    process.exitCode = 1;
    console.error(await textOf("main").catch(String), "\n", error.message);
  } finally {
    await browser.quit();
  }
}

module.exports = { browser, click, count, holds, inspect, inspectOnPhone, run, shows, tabTo, textOf, type, updates };
