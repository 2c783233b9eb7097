/** Builds a program that consists of one source file and uses this checkout's client library. */

import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { runOrThrow } from '../../tools/command.ts';
import type { AnyLanguage, CommandLine } from './install.ts';

const clients = join(import.meta.dirname, '../../clients');

/** Returns the command that runs the program. Rejects if the toolchain is missing or the build fails. */
export async function buildSingleFile(language: AnyLanguage, source: string): Promise<CommandLine> {
  const built = join(import.meta.dirname, '.installed', basename(dirname(source)));
  mkdirSync(built, { recursive: true });
  switch (language) {
    case 'typescript':
      return [process.execPath, source];
    case 'python':
      await runOrThrow(join(clients, 'python/run/setup'), []);
      return [join(clients, 'python/.venv/bin/python'), source];
    case 'go':
      await runOrThrow('go', ['build', '-C', join(clients, 'go'), '-o', join(built, 'go'), source]);
      return [join(built, 'go')];
    case 'java':
      await runOrThrow(join(clients, 'java/run/setup'), []);
      // The optimizing compiler's work would be charged to whichever round it overlaps.
      return ['java', '-XX:TieredStopAtLevel=1', '-cp', join(clients, 'java/testee/target/lib/*'), source];
    case 'rust': {
      const manifest = readFileSync(join(import.meta.dirname, 'rust/Cargo.toml'), 'utf8');
      writeFileSync(join(built, 'Cargo.toml'), manifest.replace('../../rust/main.rs', source));
      copyFileSync(join(clients, 'rust/Cargo.lock'), join(built, 'Cargo.lock'));
      await runOrThrow('cargo', ['build', '--quiet', '--release', '--target-dir', 'target'], {
        folder: built,
      });
      return [join(built, 'target/release/kindred-load')];
    }
  }
}
