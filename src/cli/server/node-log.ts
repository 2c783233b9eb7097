/** The log of the one node in this process, and everything else in the process that would print. */

import { format } from 'node:util';
import type { Config } from '../../config/config.ts';
import { systemEnv } from '../../env/system-env.ts';
import { createLogger, type Logger } from '../../observe/log.ts';
import { SERVER_EXIT } from '../exit-code.ts';
import { openServingOutput } from './serving-output.ts';
import { surviveBrokenConnections } from './uncaught-errors.ts';

/** The logger, and how many of its lines were lost on their way. */
export interface NodeLog {
  readonly log: Logger;
  /** Lines that this process could not write, and lines that the process above it took and could not write. */
  linesLost(): number;
}

/** What the process that runs the nodes of a host sends to each of them: how many lines of that node it could not write. */
export interface LinesLostMessage {
  readonly logLinesLost: number;
}

/** Opens the log on standard output. From then on uncaught errors and what libraries print go to the log, too. */
export function openNodeLog(config: Config): NodeLog {
  const output = openServingOutput(process.stdout, {
    timers: systemEnv().timers,
    onRecovered: (linesLost) =>
      log.error({ linesLost }, 'the log could not be written for a while, and lines are missing'),
  });
  const log = createLogger(config.log, {
    node: config.node,
    target: output,
    color: process.stdout.isTTY === true,
  });
  // Warnings of Node and of libraries. Nobody may read standard error, and what waits there has no bound.
  console.warn = console.error = (...words) => log.warn(format(...words));
  surviveBrokenConnections({
    onBrokenConnection: (error) => log.warn({ error }, 'a connection broke, and nobody had expected that'),
    onBug: (error) => log.fatal({ error, exitCode: SERVER_EXIT.failed }, 'a defect ends this node'),
  });
  let lostAbove = 0;
  process.on('message', (message) => {
    lostAbove = (message as LinesLostMessage).logLinesLost;
  });
  return { log, linesLost: () => output.linesLost + lostAbove };
}
