/**
 * Measures anti-entropy between two regions in virtual time: `node bench/distant-exchange.ts`. With `--untuned`, the exchanges use
 * the settings for peers in the same region.
 */

import { DistantRegions, keyNames, roundTripMs } from '../test/support/services/distant-regions.ts';

const isTuned = !process.argv.includes('--untuned');

for (const count of [1_000, 50_000]) {
  const regions = await DistantRegions.open({ replicasPerRegion: 1, isTuned });
  const keys = keyNames(count);
  await regions.write(keys, [...regions.eu, ...regions.us]);
  for (const rate of [0, 1_000, 10_000]) {
    const { tookMs, bytes } = await regions.exchangeUnderLoad(keys, rate);
    const cost = `${Math.round(tookMs / roundTripMs)} round trips, ${Math.round(bytes / 1024)} KiB`;
    console.log(`one exchange, ${count} keys, ${rate} writes/s: ${cost}`);
  }
}

for (const [replicasPerRegion, count, kind] of [
  [1, 60_000, 'new'],
  [3, 12_000, 'new'],
  [3, 12_000, 'overwritten'],
] as const) {
  const regions = await DistantRegions.open({ replicasPerRegion, isTuned });
  const keys = keyNames(count);
  if (kind === 'overwritten') await regions.write(keys, [...regions.eu, ...regions.us]);
  await regions.write(keys.slice(0, count / 2), regions.eu);
  await regions.write(keys.slice(count / 2), regions.us);
  const { tookMs, bytes } = await regions.catchUp();
  const cost = `${(tookMs / 1_000).toFixed(1)} s, ${Math.round(bytes / count)} bytes per 1,000-byte value`;
  console.log(
    `catch-up without hints, ${replicasPerRegion}+${replicasPerRegion} replicas, ${count} ${kind} keys: ${cost}`,
  );
}
