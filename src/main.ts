#!/usr/bin/env node

import { commandLineBytes } from './cli/output/argument-text.ts';
import { processTerminal } from './cli/output/terminal.ts';
import { watchOutput } from './cli/process-end.ts';
import { runKindred } from './cli/program.ts';
import { softwareVersion } from './config/software-version.ts';

const exit = watchOutput();
exit(
  await runKindred(process.argv.slice(2), processTerminal(), {
    version: softwareVersion,
    commandLine: commandLineBytes,
  }),
);
