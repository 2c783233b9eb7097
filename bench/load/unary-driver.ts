/**
 * Sends unary load with h2load. Each worker is a process with one connection and one key, because h2load sends a single request
 * body.
 *
 * h2load logs the start time and duration of each request. Only requests that complete within the window count, so throughput and
 * CPU time cover exactly the same period.
 */

import { execFile } from 'node:child_process';
import { open, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { frameMessage, prefixBytes } from '../../src/http2/grpc-framing.ts';
import { epochMs, Recorder, type Samples, type Window } from '../measurement.ts';
import { endWithThisProcess } from '../targets/child-processes.ts';
import type { UnaryRequest } from './requests.ts';

export interface Worker {
  readonly endpoint: string;
  readonly request: UnaryRequest;
  /** The encoded length of a successful response to this request. See `checkResponses`. */
  readonly responseBytes: number;
}

export interface UnaryLoad {
  readonly lanes: readonly Worker[];
  /** The number of calls in flight on each worker. */
  readonly streams: number;
  readonly window: Window;
}

/** The machine was too busy to start the load before the window, or the servers were too busy to respond to every call. */
export class BusyError extends Error {}

const run = promisify(execFile);
/** Extra run time, so that h2load is still running when the window ends. */
const tailMs = 150;
const logBytesMax = 64 * 1024 * 1024;
/** Responses can be this fraction of the sampled length, because clocks and counters vary in size. */
const responseShareMin = 0.9;

/** Returns the version of h2load on the PATH, or `undefined` if it is not installed. */
export async function h2loadVersion(): Promise<string | undefined> {
  try {
    return /nghttp2\/(\S+)/.exec((await run('h2load', ['--version'])).stdout)?.[1] ?? 'of an unknown version';
  } catch {
    return undefined;
  }
}

/** Runs the load until the window ends, writing files to `directory`. If it rejects with BusyError, all processes have stopped. */
export async function runH2load(load: UnaryLoad, options: { readonly directory: string }): Promise<Samples> {
  const recorder = new Recorder(load.window);
  const outcomes = await Promise.allSettled(
    load.lanes.map((worker, index) =>
      runWorker(worker, join(options.directory, `lane-${index}`), { load, recorder }),
    ),
  );
  const failed = outcomes.find((outcome) => outcome.status === 'rejected');
  if (failed !== undefined) throw failed.reason;
  return recorder.samples();
}

async function runWorker(
  worker: Worker,
  path: string,
  { load, recorder }: { readonly load: UnaryLoad; readonly recorder: Recorder },
): Promise<void> {
  const { window, streams } = load;
  const bodyPath = `${path}.body`;
  const logPath = `${path}.log`;
  await writeFile(bodyPath, frameMessage(worker.request.message));
  const nowMs = epochMs();
  const h2load = run('h2load', [
    ...['--clients=1', '--threads=1', `--max-concurrent-streams=${streams}`],
    `--duration=${Math.max(1, Math.round(window.untilMs + tailMs - nowMs))}ms`,
    ...['--header=content-type: application/grpc', '--header=te: trailers'],
    `--data=${bodyPath}`,
    `--log-file=${logPath}`,
    `http://${worker.endpoint}${worker.request.path}`,
  ]);
  endWithThisProcess(h2load.child);
  const { stdout } = await h2load;
  if (nowMs > window.fromMs) throw new BusyError('the machine is too busy to start h2load in time');
  checkResponses(stdout, worker);
  await readLog(logPath, recorder);
  await Promise.all([rm(bodyPath), rm(logPath)]);
}

/**
 * Throws if any calls failed. A failed gRPC call is an HTTP 200 with no body, so this compares the total size of the bodies with
 * the size expected from successful responses.
 */
function checkResponses(output: string, worker: Worker): void {
  const succeeded = Number(/status codes: (\d+) 2xx/.exec(output)?.[1]);
  const others = /status codes: \d+ 2xx, (\d+) 3xx, (\d+) 4xx, (\d+) 5xx/.exec(output);
  const bytes = Number(/\((\d+)\) data/.exec(output)?.[1]);
  const where = `${worker.request.path} at ${worker.endpoint}`;
  // The same call succeeded a moment ago.
  if (succeeded === 0) throw new BusyError(`h2load received no responses from ${where} in time`);
  if (Number.isNaN(succeeded) || Number.isNaN(bytes)) {
    throw new Error(`h2load did not report statistics for ${where}:\n${output}`);
  }
  if (others?.slice(1).some((count) => count !== '0')) {
    throw new Error(`h2load received responses other than HTTP 200 from ${where}:\n${output}`);
  }
  const frameBytes = worker.responseBytes + prefixBytes;
  if (bytes < succeeded * frameBytes * responseShareMin) {
    throw new BusyError(
      `h2load received ${succeeded} responses from ${where} totaling ${bytes} bytes; a successful response has about ${frameBytes}, so some calls were rejected`,
    );
  }
}

/** Parses h2load's log. Each line has the start time (Unix microseconds), the HTTP status and the duration (microseconds). */
async function readLog(path: string, recorder: Recorder): Promise<void> {
  const file = await open(path);
  try {
    const { size } = await file.stat();
    if (size > logBytesMax) throw new Error(`${path} has ${size} bytes: choose a shorter --seconds`);
    for await (const line of file.readLines()) {
      const [startMicros, status, tookMicros] = line.split('\t').map(Number);
      if (startMicros === undefined || tookMicros === undefined || Number.isNaN(tookMicros)) continue;
      if (status === 200) recorder.succeeded((startMicros + tookMicros) / 1000, tookMicros / 1000);
      // Status -1 means that h2load aborted the call when it stopped, after the window.
      else if (status !== -1) recorder.failed(`HTTP ${status}`);
    }
  } finally {
    await file.close();
  }
}
