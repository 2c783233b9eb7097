/** The row `backups` of `bench transactions` takes backups during transfers, and checks their totals and delays. */

import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { readManifest } from '../../src/backup/backup-folder.ts';
import { fileLines } from '../../src/backup/line-reader.ts';
import { recordsOf } from '../../src/backup/record-lines.ts';
import { forEachConcurrently } from '../../src/env/async.ts';
import { ExportedRecord } from '../../src/gen/kindred/v1/export.ts';
import type { RealNode } from '../../test/support/clusters/real-cluster.ts';
import { runCommandLine } from '../../test/support/fakes/scripted-node.ts';
import { Loops } from '../../test/support/loops.ts';
import { add, bank } from '../../test/support/transaction-parts.ts';
import { whole } from '../report/format.ts';
import { atLeast, atMost } from '../report/results.ts';
import type { Scorecard } from '../report/scorecard.ts';
import { notify, type Session } from '../session.ts';

interface BackupsContext {
  readonly session: Session;
  readonly card: Scorecard;
  readonly nodes: readonly RealNode[];
  readonly quick?: boolean;
}

/** Transfers per second. */
const rate = 300;
/** Further transfers are skipped, so that a slow machine misses the rate instead of building up a backlog. This is 667 ms of transfers. */
const runningMax = 200;
const accounts = 1_000;
const balance = 1_000;
/** The first transfers cost several times as much, because each partition must elect a leader. A cold cluster can't sustain the rate. */
const warmUpTransfers = 8_000;

export async function backups({ session, card, nodes, quick }: BackupsContext): Promise<void> {
  const count = quick === true ? 10 : 100;
  const nodeAt = (number: number): RealNode => nodes[number % nodes.length] as RealNode;
  notify(`opening ${accounts} accounts`);
  await forEachConcurrently(Array(accounts).keys(), 16, (account) =>
    nodeAt(account).keyValue.transact({ mutations: [add(`${account}`, balance)] }),
  );
  notify('warming up');
  await forEachConcurrently(Array(warmUpTransfers).keys(), 32, (number) => randomTransfer(nodeAt(number)));
  await using transfers = new Transfers(nodeAt);
  await sleep(3_000);
  await transfers.takeSlowestMs();
  await sleep(1_000);
  const usualMs = await transfers.takeSlowestMs();
  const directory = join(session.directory, 'backup');
  const delaysMs: number[] = [];
  const [startedMs, before] = [performance.now(), transfers.applied];
  let correct = 0;
  for (let number = 0; number < count; number++) {
    const begunMs = performance.now();
    const { code, err } = await runCommandLine(nodeAt(number).address, ['backup', directory]);
    if (code !== 0) throw new Error(`the backup failed: ${err}`);
    const tookMs = performance.now() - begunMs;
    const delayMs = await transfers.takeSlowestMs();
    delaysMs.push(delayMs);
    notify(`backup ${number + 1} took ${whole(tookMs)} ms, and the slowest transfer ${whole(delayMs)} ms`);
    if ((await provenTotal(directory)) === accounts * balance) correct++;
    await rm(directory, { recursive: true });
  }
  const perSecond = ((transfers.applied - before) * 1_000) / (performance.now() - startedMs);
  delaysMs.sort((a, b) => a - b);
  const at = (share: number): number => delaysMs[Math.ceil(share * count) - 1] as number;
  const detail = `median ${whole(at(0.5))}, and ${whole(usualMs)} in a second without a backup`;
  card.add(
    atLeast('proven backups with the correct total', correct, count),
    atLeast('transfers per second', perSecond, rate * 0.95),
    // A transfer that arrives at the start of a pause waits for all of it, so this is an upper bound on the pause.
    atMost('slowest transfer during a backup: p95 ms', at(0.95), 500, detail),
  );
  card.expectNoErrors('transfers', [transfers]);
}

/** Starts transfers at a fixed rate, whether or not the earlier ones have finished. */
class Transfers {
  applied = 0;
  failures = 0;
  firstError = '';
  readonly #running = new Set<Promise<void>>();
  readonly #loop: Loops;
  #slowestMs = 0;

  constructor(nodeAt: (number: number) => RealNode) {
    const startedMs = performance.now();
    let started = 0;
    this.#loop = new Loops(1, async () => {
      // Read the clock only once. On a busy machine, this loop might otherwise never catch up and never yield.
      const due = ((performance.now() - startedMs) * rate) / 1_000;
      for (; started < due; started++) {
        if (this.#running.size >= runningMax) continue;
        const transfer: Promise<void> = this.#transfer(nodeAt(started)).then(
          () => void this.#running.delete(transfer),
        );
        this.#running.add(transfer);
      }
      await sleep(2);
    });
  }

  /** Waits for the transfers in flight, and returns the longest duration since the previous call. */
  async takeSlowestMs(): Promise<number> {
    await Promise.all(this.#running);
    const slowestMs = this.#slowestMs;
    this.#slowestMs = 0;
    return slowestMs;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#loop.stop();
    await Promise.all(this.#running);
  }

  async #transfer(node: RealNode): Promise<void> {
    const sentMs = performance.now();
    try {
      await randomTransfer(node);
      this.applied++;
    } catch (error) {
      this.failures++;
      this.firstError ||= String(error);
    }
    this.#slowestMs = Math.max(this.#slowestMs, performance.now() - sentMs);
  }
}

async function randomTransfer({ keyValue }: RealNode): Promise<void> {
  const below = (bound: number): number => Math.floor(Math.random() * bound);
  const [from, amount] = [below(accounts), 1 + below(100)];
  const to = (from + 1 + below(accounts - 1)) % accounts;
  await keyValue.transact({ mutations: [add(`${from}`, -amount), add(`${to}`, amount)] });
}

/** Returns `undefined` if the backup is unproven. */
async function provenTotal(directory: string): Promise<number | undefined> {
  const saved = (await readManifest(directory))?.buckets.find(({ name }) => name === bank.name);
  if (saved?.isWhole !== true) return undefined;
  let total = 0;
  for (const { name } of saved.files) {
    for await (const { text } of recordsOf([{ name, lines: fileLines(join(directory, name)) }])) {
      const body = ExportedRecord.fromJSON(JSON.parse(text)).versions[0]?.version?.body;
      total += body?.$case === 'merged' ? Number(body.value.count) : Number.NaN;
    }
  }
  return total;
}
