/**
 * A client that repeatedly scans a bucket. Most calls are canceled or limited to a few rows, and the scan resumes through any node.
 * Rows are recorded as reads that started with the scan.
 */

import type { Env } from '../../src/env/env.ts';
import {
  ScanRequest_Content as Content,
  GetResponse,
  ScanRequest,
  type ScanResponse,
  type ScanRow,
} from '../../src/gen/kindred/v1/kv.ts';
import { ReadOptions, ReadReport } from '../../src/gen/kindred/v1/types.ts';
import { levelMessage } from '../../src/key-value/request-options.ts';
import type { ReadAttempt, Violation } from '../checkers/history.ts';
import type { Request } from '../checkers/regional-quorums.ts';
import { type FinishedScan, isScanned, RowsOnce } from '../checkers/scan-finds-all.ts';
import type { KeyName } from '../simulation/plan/seed-plan.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import type { CallOptions, CallResult } from './client-transport.ts';
import type { HistoryRecorder } from './history-recorder.ts';
import { groupOfText, textOfKey } from './key-text.ts';

export interface ScanningTransport {
  readonly node: string;
  readonly region?: string | undefined;
  scan(
    request: ScanRequest,
    options: CallOptions,
    onMessage: (message: ScanResponse) => void,
  ): Promise<CallResult<undefined>>;
}

export interface ScannerDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly random: SeededRandom;
  readonly recorder: HistoryRecorder;
  /** One per member, updated as the membership changes. */
  readonly transports: readonly ScanningTransport[];
}

export interface ScannerOptions {
  readonly name: string;
  readonly bucket: string;
  /** The keys to check. */
  readonly keys: readonly KeyName[];
  /** False if the cluster may not be upgraded, so that only groups are sorted. */
  readonly isSorted: boolean;
}

const report = ReadReport.create();
const interruptedCallEnd = { code: 14, message: 'no row', detail: undefined };

export class Scanner {
  readonly finished: FinishedScan[] = [];
  readonly violations: Violation[] = [];
  readonly #deps: ScannerDependencies;
  readonly #options: ScannerOptions;
  runs = 0;
  #isStopped = false;

  constructor(dependencies: ScannerDependencies, options: ScannerOptions) {
    this.#deps = dependencies;
    this.#options = options;
  }

  /** Runs until `stop`, which also cancels the current scan. If `once`, runs one complete scan. */
  async run(once = false): Promise<void> {
    this.#isStopped = false;
    do {
      await this.#scan();
      await this.#pause(500);
    } while (!this.#isStopped && !once);
    this.runs++;
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #scan(): Promise<void> {
    const { random, recorder, env } = this.#deps;
    const { name, bucket } = this.#options;
    const startedMs = env.clock.monotonicMs();
    const group = this.#groupOfScan();
    const isSorted = this.#options.isSorted || group !== undefined;
    const reverse = isSorted && random.percent(50);
    const delimiter =
      this.#options.isSorted && random.percent(35) ? random.pick(['1', '2', '-', 'w-1']) : undefined;
    const keys = this.#options.keys.filter((key) => isScanned({ bucket, group }, key));
    const asked = this.#drawRequest();
    const isRead = random.percent(70);
    const reads = new Map(
      (isRead ? keys : []).map((key) => [
        key.key,
        recorder.beginRead({
          ...key,
          client: name,
          node: '',
          ...asked,
          minContext: undefined,
          final: false,
        }),
      ]),
    );
    const rows = new RowsOnce({ group, reverse, delimiter, isSorted });
    const consistency = levelMessage(asked.level);
    const request = ScanRequest.create({
      range: { bucket, group: group === undefined ? undefined : Buffer.from(group) },
      reverse,
      delimiter: delimiter === undefined ? undefined : Buffer.from(delimiter),
      content: isRead ? Content.CONTENT_VERSIONS : Content.CONTENT_KEYS,
      options: ReadOptions.create({ strength: { $case: 'consistency', value: consistency } }),
    });
    let isDone = false;
    const take = (message: ScanResponse): void => {
      for (const row of message.rows) this.#take(row, rows, reads);
      request.resumeToken = message.resumeToken;
      isDone = message.done;
    };
    while (!isDone && !this.#isStopped) {
      request.limit = random.percent(50) ? 0 : random.between(1, 4);
      const timeoutMs = random.pick([20, 200, 1_000, 5_000]);
      const transports = this.#nodesFor(asked);
      // The scan's region was removed.
      if (transports.length === 0) break;
      await random.pick(transports).scan(request, { timeoutMs }, take);
      await this.#pause(50);
    }
    for (const read of reads.values())
      if (read.returnedMs === Number.POSITIVE_INFINITY) recorder.readFailed(read, interruptedCallEnd);
    this.violations.push(...rows.violations);
    if (isDone)
      this.finished.push({
        client: name,
        bucket,
        startedMs,
        endedMs: env.clock.monotonicMs(),
        found: rows.found,
        group,
        delimiter,
        request: asked,
      });
  }

  #drawRequest(): Request {
    const { random, transports } = this.#deps;
    if (transports[0]?.region === undefined) return { level: 'quorum' };
    const level = random.pick(['quorum', 'local-quorum', 'local-quorum', 'each-quorum'] as const);
    return { level, region: random.pick(transports).region };
  }

  /** A scan at a local level stays in one region. */
  #nodesFor({ level, region }: Request): readonly ScanningTransport[] {
    const { transports } = this.#deps;
    return level === 'local-quorum'
      ? transports.filter((transport) => transport.region === region)
      : transports;
  }

  /** Picks a group to scan, or `undefined` for the whole bucket. */
  #groupOfScan(): string | undefined {
    const { random } = this.#deps;
    const groups = new Set(this.#options.keys.flatMap(({ key }) => groupOfText(key) ?? []));
    return groups.size > 0 && random.percent(40) ? random.pick([...groups]) : undefined;
  }

  #take({ key, result, folder }: ScanRow, rows: RowsOnce, reads: ReadonlyMap<string, ReadAttempt>): void {
    const { recorder, env } = this.#deps;
    const { name, bucket } = this.#options;
    const text = key === undefined ? '' : textOfKey(key);
    rows.add(name, { bucket, key: text }, env.clock.monotonicMs());
    const read = folder === true ? undefined : reads.get(text);
    if (read === undefined || read.returnedMs !== Number.POSITIVE_INFINITY) return;
    recorder.readResponded(read, GetResponse.create({ ...result, report }));
  }

  #pause(msMax: number): Promise<void> {
    const { env, random } = this.#deps;
    return new Promise((resolve) => env.timers.after(random.between(1, msMax), resolve));
  }
}
