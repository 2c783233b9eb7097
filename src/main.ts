#!/usr/bin/env node

import { watchOutput } from './cli/process-end.ts';
import { runKindred } from './cli/program.ts';
import { softwareVersion } from './config/software-version.ts';
import { commandLineBytes } from './toolkit/output/argument-text.ts';
import { processTerminal } from './toolkit/output/terminal.ts';

const exit = watchOutput();
exit(
  await runKindred(process.argv.slice(2), processTerminal(), {
    version: softwareVersion,
    commandLine: commandLineBytes,
  }),
);
