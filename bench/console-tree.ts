/**
 * Measures the web console's tree in Chromium, with 100,000 keys on three nodes: `node bench/console-tree.ts`. It exits with 1 if
 * the first view lacks a top folder, or if opening a folder takes longer than the target in the median.
 */

import { consoleFlags, launchBrowser, openTab } from '../test/console/browser.ts';
import { RealCluster } from '../test/support/clusters/real-cluster.ts';
import { buildConsole } from '../tools/build-console.ts';

const targetMs = 200;
const [folders, keysPerFolder] = [50, 2000];
/** The window is high enough to render every top folder. */
const viewport = { width: 1280, height: 2200 };

/** Runs in the page, and returns the time from a click on a folder to the frame after its first key has appeared. */
const timeOpening = (folder: string): string => `(async () => {
  const frame = () => new Promise(requestAnimationFrame);
  const button = document.querySelector('button[title="${folder}"]');
  const startMs = performance.now();
  button.click();
  while (document.querySelector('a[title^="${folder}"]') === null) await frame();
  await frame();
  const tookMs = performance.now() - startMs;
  button.click();
  await frame();
  return tookMs;
})()`;

await buildConsole();
await using cluster = await RealCluster.start({ flags: consoleFlags, productDefaults: true });
const { keyValue, httpOrigin } = cluster.node(0);
const names = Array.from({ length: folders }, (_, index) => `folder-${String(index).padStart(2, '0')}/`);
const value = { data: Buffer.alloc(100, 'v') };
for (const name of names) {
  for (let first = 0; first < keysPerFolder; first += 500) {
    const mutations = Array.from({ length: 500 }, (_, index) => ({
      op: {
        $case: 'put',
        value: { key: { key: Buffer.from(`${name}key-${first + index}`) }, value },
      } as const,
    }));
    for await (const { status } of keyValue.batchWrite({ mutations }))
      if (status !== undefined) throw new Error(`a write failed: ${status.message}`);
  }
}

await using browser = await launchBrowser();
const { page } = await openTab(browser, `${httpOrigin}/console/data`, { viewport });
await page.locator('button[aria-expanded]').first().waitFor();
const firstViewMs = await page.evaluate<number>('performance.now()');
const shown = await page.locator('button[aria-expanded]').count();
await page.getByText('Live', { exact: true }).waitFor();
const times: number[] = [];
for (const name of names) times.push(await page.evaluate<number>(timeOpening(name)));
times.sort((one, other) => one - other);
const [medianMs = 0, slowestMs = 0] = [times[folders / 2], times.at(-1)];
console.log(
  `the first view shows ${shown} of ${folders} folders, ${Math.round(firstViewMs)} ms after the navigation`,
);
console.log(
  `a folder of ${keysPerFolder} keys opens in ${Math.round(medianMs)} ms (median), and ${Math.round(slowestMs)} ms at most; the target is ${targetMs} ms`,
);
process.exitCode = shown === folders && medianMs <= targetMs ? 0 : 1;
