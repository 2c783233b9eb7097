/** `bench profile` runs one workload with the CPU profiler on the node that coordinates it. */

import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { fillOnce } from '../interleaved.ts';
import { profileText } from '../profiling/profile.ts';
import { whole } from '../report/format.ts';
import { type Session, say } from '../session.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { type LoadSpec, type LoadTimes, load } from './load.ts';

/** Returns exit code 1 if an operation failed. */
export async function runProfile(session: Session, spec: LoadSpec, times: LoadTimes): Promise<number> {
  const directory = join(session.directory, 'kindred');
  const profileDirectory = join(session.directory, 'profile');
  await mkdir(profileDirectory);
  const cluster = await session.own('profiled', async () =>
    session.warm(await startKindred({ directory, engine: session.engine, profileDirectory })),
  );
  await fillOnce(cluster, spec);
  const throughFirstNode = { ...cluster, endpoints: cluster.endpoints.slice(0, 1) };
  const { perSecond, failures, cpuMicrosEach } = await load(throughFirstNode, spec, times);
  say(`${whole(perSecond)} operations per second, ${failures} failed`);
  say(`CPU us/op of each node, all threads: ${cpuMicrosEach?.map(Math.round).join(', ') ?? 'unknown'}`);
  const loadEndedMs = performance.now();
  // The node writes the profile when it exits.
  await session.stop('profiled');
  const shutdownMs = performance.now() - loadEndedMs;
  say(await profileText(profileDirectory, { lastMs: times.windowMs, shutdownMs }));
  return failures > 0 ? 1 : 0;
}
