import { format } from 'node:util';
import type { Config } from '../config/config.ts';
import { systemEnv } from '../env/system-env.ts';
import { createLogger, type Logger } from '../observe/log.ts';
import { SERVER_EXIT } from '../toolkit/exit-code.ts';
import { openServingOutput } from './serving-output.ts';
import { surviveBrokenConnections } from './uncaught-errors.ts';

export interface NodeLog {
  readonly log: Logger;
  /** Returns the number of lines that this process or its parent failed to write. */
  linesLost(): number;
}

/** An IPC message that tells a node how many of its log lines the parent process failed to write. */
export interface LinesLostMessage {
  readonly logLinesLost: number;
}

/** Opens the log on standard output, and redirects uncaught errors and library warnings to it. */
export function openNodeLog(config: Config): NodeLog {
  const output = openServingOutput(process.stdout, {
    timers: systemEnv().timers,
    onRecovered: (linesLost) =>
      log.error({ linesLost }, 'log output has recovered, but some lines were lost'),
  });
  const log = createLogger(config.log, {
    node: config.node,
    target: output,
    color: process.stdout.isTTY === true,
  });
  // Redirect warnings from Node.js and libraries to the log. If nothing reads standard error, its buffer grows without limit.
  console.warn = console.error = (...words) => log.warn(format(...words));
  surviveBrokenConnections({
    onBrokenConnection: (error) => log.warn({ error }, 'unhandled connection error'),
    onBug: (error) => log.fatal({ error, exitCode: SERVER_EXIT.failed }, 'exiting after an internal error'),
  });
  let lostAbove = 0;
  process.on('message', (message) => {
    lostAbove = (message as Partial<LinesLostMessage>).logLinesLost ?? lostAbove;
  });
  return { log, linesLost: () => output.linesLost + lostAbove };
}
