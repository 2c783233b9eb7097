#!/usr/bin/env node

import { watchOutput } from './cli/process-end.ts';
import { runKindred } from './cli/program.ts';
import { softwareVersion } from './config/software-version.ts';
import { commandLineBytes } from './toolkit/output/argument-text.ts';
import { processTerminal } from './toolkit/output/terminal.ts';

// The umask also covers the files of the native engines. `lock` stores nothing, and the command that it runs inherits the user's umask.
if (process.argv[2] !== 'lock') process.umask(0o077);

const exit = watchOutput();
exit(
  await runKindred(process.argv.slice(2), processTerminal(), {
    version: softwareVersion,
    commandLine: commandLineBytes,
  }),
);
