/**
 * Compiles the programs of the previous release against a current client, to catch changes that break users' source code.
 * Usage: node tools/released-programs.ts LANGUAGE. It requires the Git history and `clients/LANGUAGE/run/setup`.
 */
import { copyFile, glob, symlink, writeFile } from 'node:fs/promises';
import { delimiter, dirname, join } from 'node:path';
import { root, runOrThrow } from './command.ts';
import { extractFromRelease, previousCommit, previousRelease } from './releases.ts';

interface Language {
  /** The programs, relative to the client's folder. A testee calls nearly the whole API. */
  readonly programs: readonly string[];
  /** Compiles the programs in `folder` against the current client in `client`, and rejects on errors. */
  compile(folder: string, client: string, programs: readonly string[]): Promise<void>;
}

const languages: Readonly<Record<string, Language>> = {
  typescript: {
    programs: ['examples', 'testee', 'consumer/types.mts', '../../examples/shop'],
    async compile(folder, client) {
      // The testee imports the client by its relative path.
      await symlink(join(client, 'src'), join(folder, 'src'));
      const config = { extends: join(client, 'tsconfig.json'), include: this.programs };
      await writeFile(join(folder, 'tsconfig.json'), JSON.stringify(config));
      await runOrThrow('tsc', ['-p', folder]);
    },
  },
  python: {
    programs: ['examples', 'testee', 'tests/scripted_node.py'],
    async compile(folder, client, programs) {
      const paths = programs.map((path) => join(folder, path));
      await runOrThrow('.venv/bin/mypy', ['--no-warn-unused-ignores', ...paths], { folder: client });
    },
  },
  go: {
    programs: ['examples', 'internal/testee'],
    async compile(folder, client) {
      const module = 'github.com/kindred-db/kindred/clients/go';
      for (const file of ['go.mod', 'go.sum']) await copyFile(join(client, file), join(folder, file));
      const edits = ['-module=released', `-require=${module}@v0.0.0`, `-replace=${module}=${client}`];
      await runOrThrow('go', ['mod', 'edit', ...edits], { folder });
      await runOrThrow('go', ['vet', './...'], { folder, timeoutMs: coldBuildMs });
    },
  },
  java: {
    programs: ['examples/src/main', 'testee/src/main'],
    async compile(folder, client) {
      const sources: string[] = [];
      for await (const source of glob('**/*.java', { cwd: folder })) sources.push(source);
      // The classes come first, because `lib` can still have the client's JAR files from an earlier version.
      const paths = ['client/target/classes', 'protocol/target/classes', 'testee/target/lib/*'];
      const classPath = paths.map((path) => join(client, path)).join(delimiter);
      await runOrThrow('javac', ['-encoding', 'UTF-8', '-cp', classPath, ...sources], { folder });
    },
  },
  rust: {
    programs: ['examples', 'tests/test_server.rs', 'testee/src'],
    async compile(folder, client, programs) {
      await copyFile(join(client, 'Cargo.lock'), join(folder, 'Cargo.lock'));
      await writeFile(join(folder, 'Cargo.toml'), cargoManifest(client, programs));
      const target = process.env['CARGO_TARGET_DIR'] ?? join(client, 'target');
      const args = ['check', '--quiet', '--offline', '--all-targets', '--target-dir', target];
      await runOrThrow('cargo', args, { folder, timeoutMs: coldBuildMs });
    },
  },
};

const coldBuildMs = 900_000;

/** Enables the same features as the client's workspace, so that Cargo reuses the dependencies that Clippy has checked. */
function cargoManifest(client: string, programs: readonly string[]): string {
  const binaries = programs
    .filter((path) => path.endsWith('/src'))
    .map((path) => `{ name = "${dirname(path)}", path = "${path}/main.rs" }`);
  return `bin = [${binaries.join(', ')}]

[package]
name = "released"
edition = "2024"

[dependencies]
base64 = "0.22"
bytes = "1"
kindred-db-client = { path = ${JSON.stringify(client)}, features = ["testing", "tls"] }
log = "0.4"
serde = { version = "1", features = ["derive"] }
serde_json = "1"
tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
tokio-stream = { version = "0.1", features = ["net"] }
tonic = { version = "0.14", default-features = false, features = ["router", "server"] }
`;
}

const name = process.argv[2] ?? '';
const language = languages[name];
if (language === undefined) throw new Error(`specify one of ${Object.keys(languages).join(', ')}`);
const client = join('clients', name);
const paths = language.programs.map((path) => join(client, path));
await using extracted = await extractFromRelease(previousCommit, paths);
await language.compile(join(extracted.path, client), join(root, client), language.programs);
process.stdout.write(
  `The programs of release ${previousRelease} compile against the current ${name} client.\n`,
);
