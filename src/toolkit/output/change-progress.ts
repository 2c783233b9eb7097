/** Reports the start and the progress of a membership change. */

import { ClusterChange_State, type ClusterStatus } from '../../gen/kindred/v1/cluster.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import type { CommandRun } from '../run-command.ts';
import { clusterStatusJson, endText, progressText } from './cluster-text.ts';
import { clusterCommand } from './suggested-command.ts';
import { redrawLine } from './terminal.ts';
import { type WatchOptions, watchChange } from './watch-change.ts';

/** The interval between progress polls. */
const pollMs = 500;
const silenceMsMax = 60_000;
const watchOptions: WatchOptions = { lookMs: pollMs, silenceMsMax };

/** Reports that a change has started, and how to follow it. */
export function tellMap(run: CommandRun, mapVersion: number, what: string): void {
  run.print({ mapNumber: mapVersion }, `map version ${mapVersion}: ${what}\n`);
  run.note(`To follow the progress: ${clusterCommand(run.flags, 'cluster', 'status', '--watch')}`);
}

/** Shows progress until the change finishes. On a terminal, it redraws a single line. Otherwise, it prints one line per step. */
export async function watchToEnd(run: CommandRun, mapVersion: number): Promise<number> {
  const { client, flags, terminal } = run;
  let shown = '';
  const show = (now: ClusterStatus): void => {
    if (flags.json === true) return;
    if (terminal.errIsTerminal) {
      redrawLine(terminal, progressText(now));
      return;
    }
    const key = `${now.mapNumber} ${now.waitsFor.join()}`;
    if (key !== shown) terminal.err(`${progressText(now)}\n`);
    shown = key;
  };
  const command = clusterCommand(flags, 'cluster', 'status', '--watch');
  run.explainInterrupt(`\nThe change continues in the background. To follow the progress: ${command}\n`);
  const status = await watchChange(client, mapVersion, watchOptions, show);
  if (terminal.errIsTerminal && flags.json !== true) redrawLine(terminal, '');
  run.print(clusterStatusJson(status), `${endText(status)}\n`);
  return status.change?.state === ClusterChange_State.STATE_ABORTED ? CLIENT_EXIT.failed : CLIENT_EXIT.ok;
}
