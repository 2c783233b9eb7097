/** Sets the version of the server, the clients, the deployment files and the docs: `npm run set-version -- X.Y.Z`. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathsMatching, root } from './command.ts';

const npm = (name: string): string => `"name": "${name}", "version": "%"`;
const cargo = (name: string): string => `name = "${name}" version = "%"`;
const maven = (name: string): string => `<artifactId>${name}</artifactId> <version>%</version>`;

/**
 * The text around the current version, by file or glob. `%` stands for a version, and a space for any whitespace. Include enough text
 * to exclude third-party packages and statements about a particular release, which may have the same number.
 */
const places: Readonly<Record<string, readonly string[]>> = {
  'package.json': [npm('kindred-db')],
  'package-lock.json': [
    `${npm('kindred-db')}, "lockfileVersion"`,
    `"": { ${npm('kindred-db')}`,
    npm('kindred-db-client'),
  ],
  'README.md': ['This is version %'],
  'clients/README.md': [
    'kindred-db-client-%.tgz',
    'cases: typescript %, python %, python-asyncio %, go %, java %, rust %',
  ],
  'clients/go/client.go': ['"kindred-go/%"'],
  'clients/go/internal/testee/testee.go': ['const version = "%"'],
  'clients/java/README.md': [maven('kindred-db-client'), 'kindred-db-testing:%'],
  'clients/java/pom.xml': [maven('kindred-db-parent')],
  'clients/java/*/pom.xml': [maven('kindred-db-parent')],
  'clients/java/testee/src/main/java/io/kindred/testee/Operations.java': ['addProperty("version", "%")'],
  'clients/python/src/kindred/__init__.py': ['__version__ = "%"'],
  'clients/rust/Cargo.lock': [cargo('kindred-db-client'), cargo('kindred-testee')],
  'clients/rust/Cargo.toml': ['[workspace.package] version = "%"'],
  'clients/typescript/README.md': ['kindred-db-client-%.tgz'],
  'clients/typescript/package.json': [npm('kindred-db-client')],
  'clients/typescript/testee/testee.ts': ["language: 'typescript', version: '%'"],
  'deploy/Dockerfile': ['-t kindred:%'],
  'deploy/compose.yaml': ['image: kindred:%'],
  'deploy/helm/Chart.yaml': ['version: % appVersion: %'],
  'docs/develop/web-sessions.md': [maven('kindred-db-spring-session')],
  'docs/operating/deploying.md': ['-t kindred:%', '=true kindred:%'],
  'docs/operating/running.md': ['kindred-%-linux', 'kindred-db-%.tgz'],
};

const anyVersion = /\d+\.\d+\.\d+/g;

/** Excludes prerelease suffixes, because npm, Python and Maven spell them differently. */
const validVersion = /^(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)$/;

function patternOf(template: string): RegExp {
  const literal = template.replaceAll(/[\\^$.*+?()[\]{}|]/g, '\\$&');
  return new RegExp(literal.replaceAll(' ', '\\s+').replaceAll('%', anyVersion.source), 'g');
}

/** Returns the new text of each file that has another version, by path. Throws if the version is invalid or a place is missing. */
export function versionEdits(folder: string, version: string): Map<string, string> {
  if (!validVersion.test(version))
    throw new Error(
      `Invalid version "${version}". Pass three numbers without a prefix or suffix: npm run set-version -- 1.2.3`,
    );
  const edits = new Map<string, string>();
  const missing: string[] = [];
  for (const [glob, templates] of Object.entries(places)) {
    const paths = pathsMatching(glob, folder);
    if (paths.length === 0) missing.push(`${glob} doesn't exist`);
    for (const path of paths) {
      const original = readFileSync(join(folder, path), 'utf8');
      let text = original;
      for (const template of templates) {
        const pattern = patternOf(template);
        if (!pattern.test(text))
          missing.push(`${path} doesn't contain: ${template.replaceAll('%', 'X.Y.Z')}`);
        text = text.replaceAll(pattern, (place) => place.replaceAll(anyVersion, version));
      }
      if (text !== original) edits.set(path, text);
    }
  }
  if (missing.length > 0)
    throw new Error(
      `${missing.join('\n')}\nNo files were changed. Restore the text, or update the table in tools/set-version.ts.`,
    );
  return edits;
}

/** Returns the paths of the changed files. Finds every place before it writes any file. */
export function setVersion(folder: string, version: string): string[] {
  const edits = versionEdits(folder, version);
  for (const [path, text] of edits) writeFileSync(join(folder, path), text);
  return [...edits.keys()];
}

if (import.meta.main) {
  const version = process.argv.slice(2).join(' ');
  try {
    for (const path of setVersion(root, version)) process.stdout.write(`Updated ${path}\n`);
    process.stdout.write(
      `The version is ${version}. Make sure that CHANGELOG.md and docs/internals/storage-format.md list it.\n`,
    );
  } catch (error) {
    process.stderr.write(`${(error as Error).message}\n`);
    process.exitCode = 1;
  }
}
