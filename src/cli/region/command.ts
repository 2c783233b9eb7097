/** `kindred region wait`: starts a failover barrier on a node and shows its progress. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import {
  type LongRunning,
  OperationServiceDefinition,
  LongRunning_State as State,
} from '../../gen/kindred/v1/operation.ts';
import { ErrorReason } from '../../gen/kindred/v1/types.ts';
import { durationOfMs } from '../../grpc-server/protobuf-time.ts';
import type { ClusterClient } from '../../toolkit/client/client.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import { addConnectionOptions, type ConnectionFlags } from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { parseDurationMs } from '../../toolkit/output/duration-text.ts';
import { percentText } from '../../toolkit/output/progress-line.ts';
import { timestampText } from '../../toolkit/output/response-text.ts';
import { clusterCommand } from '../../toolkit/output/suggested-command.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';
import { OWN_OPTIONS } from '../help.ts';

interface WaitFlags extends ConnectionFlags {
  readonly without?: readonly string[];
}

/** The poll interval doubles up to its maximum, because an idle barrier finishes within a second. */
const pollMsMin = 50;
const pollMsMax = 200;
const callTimeoutMs = 5_000;

export function addRegionCommand(program: Command, context: CommandContext): void {
  const wait = addConnectionOptions(
    program
      .command('region')
      .description('prepare a failover to another region')
      .command('wait')
      .description('wait until a region has every write that was acknowledged before this command')
      .argument('<region>', 'region that must catch up')
      .addHelpText(
        'after',
        '\nFor a planned failover, stop the writers, run this command, and then move the clients to the region.\n' +
          'The command exits with code 1 if a member is unreachable, if it times out or if you press Ctrl-C.',
      )
      .option(
        '--without <ids>',
        "comma-separated IDs of members or machines to skip; they must be a minority of their region's replicas, and only writes at quorum levels are then covered",
        (text: string, earlier: readonly string[] = []) => [
          ...earlier,
          ...text.split(',').map((id) => id.trim()),
        ],
      ),
  );
  const timeout = wait.options.find(({ long }) => long === '--timeout');
  if (timeout === undefined) throw new Error('assertion failed: the connection options include --timeout');
  timeout.helpGroup(OWN_OPTIONS).default('10m').description = 'how long to wait, up to 1h';
  wait.setOptionValueWithSource('timeout', timeout.defaultValue, 'default');
  wait.action(clientAction(context, waitForRegion));
}

async function waitForRegion(run: CommandRun<WaitFlags>, region: string): Promise<number> {
  const client = run.client.withTimeouts({ timeoutMs: callTimeoutMs });
  try {
    return report(run, region, await runBarrier(run, client, region));
  } finally {
    client.close();
  }
}

/** Returns the barrier's final state. Throws CallFailure. */
async function runBarrier(
  run: CommandRun<WaitFlags>,
  client: ClusterClient,
  region: string,
): Promise<LongRunning> {
  const { without = [], timeout } = run.flags;
  const request = {
    region,
    withoutNodeIds: [...without],
    timeout: durationOfMs(parseDurationMs(timeout, '--timeout')),
  };
  const interrupted = run.catchInterrupt();
  // Starting a second barrier is harmless, so the call may fail over like a read.
  const { endpoint, operation } = await client.read(async (node) => ({
    endpoint: node.endpoint,
    ...(await node.call(OperationServiceDefinition, 'startBarrier', request)),
  }));
  let now = operation as LongRunning;
  const { id } = now;
  for (let pollMs = pollMsMin; now.state === State.STATE_RUNNING; pollMs = Math.min(pollMsMax, 2 * pollMs)) {
    const { progress, detail } = now;
    run.progress.show(() => `${percentText(progress)}  ${detail}`);
    await sleep(pollMs);
    const method = interrupted.aborted ? 'cancelOperation' : 'getOperation';
    try {
      const polled = await client.at(endpoint, false, (node) =>
        node.call(OperationServiceDefinition, method, { id }),
      );
      now = polled.operation as LongRunning;
    } catch (error) {
      if (error instanceof CallFailure)
        run.note(`The barrier was not confirmed, so ${region} may lack writes.`);
      throw error;
    }
  }
  return now;
}

function report(run: CommandRun<WaitFlags>, region: string, barrier: LongRunning): number {
  const { state, detail, counters, nodeId, startedAt, finishedAt } = barrier;
  const done = state === State.STATE_DONE;
  const problem = state === State.STATE_CANCELLED ? 'canceled' : (barrier.error?.message ?? detail);
  const json = {
    region,
    done,
    without: run.flags.without ?? [],
    node: nodeId,
    startedAt: startedAt === undefined ? null : timestampText(startedAt),
    finishedAt: finishedAt === undefined ? null : timestampText(finishedAt),
    counters,
    detail,
    error: done ? null : problem,
  };
  run.print(json, done ? `${detail}\n` : '');
  if (done) return CLIENT_EXIT.ok;
  run.note(`error: ${region} may lack acknowledged writes: ${problem}`);
  const { failures = [], reason } = barrier.error?.detail ?? {};
  if (failures.length === 0) return CLIENT_EXIT.failed;
  const ids = failures.map((one) => one.nodeId);
  const unreachable = ids.join(', ');
  if (reason === ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS) {
    run.note(
      `  what to do: bring back ${unreachable} and retry, or fail over to a region that is up, without the writes that only they have. To see the lag, run ${clusterCommand(run.flags, 'status')}`,
    );
  } else {
    const without = [...json.without, ...ids].join();
    const command = clusterCommand(run.flags, 'region', 'wait', region, '--without', without);
    run.note(
      `  what to do: bring back ${unreachable} and retry. You can skip a minority of a region's replicas: ${command}`,
    );
  }
  return CLIENT_EXIT.failed;
}
