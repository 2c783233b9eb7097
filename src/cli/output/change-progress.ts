/** How commands that begin a change tell of it, and how they wait for its end. */

import { ClusterChange_State, type ClusterStatus } from '../../gen/kindred/v1/cluster.ts';
import type { ClusterClient } from '../client/client.ts';
import type { ConnectionFlags } from '../client/request-options.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import { clusterStatusJson, endText, progressText } from './cluster-text.ts';
import { clusterCommand } from './suggested-command.ts';
import { redrawLine, type Terminal } from './terminal.ts';
import { type WatchOptions, watchChange } from './watch-change.ts';

/** How often a watch looks for progress. */
const lookMs = 500;
/** A watch ends when no node has answered for so long. */
const silenceMsMax = 60_000;
const watchOptions: WatchOptions = { lookMs, silenceMsMax };

/** Tells that a change has begun, and how to follow it. */
export function tellMap(mapNumber: number, what: string, flags: ConnectionFlags, terminal: Terminal): void {
  if (flags.json === true) terminal.out(`${JSON.stringify({ mapNumber })}\n`);
  else {
    terminal.out(`map ${mapNumber}: ${what}\n`);
    terminal.err(`To see how far it is: ${clusterCommand(flags, 'cluster', 'status', '--watch')}\n`);
  }
}

/** Waits for the end of the change, and shows how far it is: in place on a terminal, else a line for each step. */
export async function watchToEnd(
  client: ClusterClient,
  mapNumber: number,
  flags: ConnectionFlags,
  terminal: Terminal,
): Promise<number> {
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
  const onInterrupt = (): void => {
    const command = clusterCommand(flags, 'cluster', 'status', '--watch');
    terminal.err(`\nThe change goes on. To see how far it is: ${command}\n`);
    // The listener is gone by now, so this ends the process as if there had been none.
    process.kill(process.pid, 'SIGINT');
  };
  process.once('SIGINT', onInterrupt);
  let status: ClusterStatus;
  try {
    status = await watchChange(client, mapNumber, watchOptions, show);
  } finally {
    process.off('SIGINT', onInterrupt);
  }
  if (flags.json === true) terminal.out(`${JSON.stringify(clusterStatusJson(status))}\n`);
  else {
    if (terminal.errIsTerminal) redrawLine(terminal, '');
    terminal.out(`${endText(status)}\n`);
  }
  return status.change?.state === ClusterChange_State.STATE_ABORTED ? CLIENT_EXIT.failed : CLIENT_EXIT.ok;
}
