/**
 * Uses Maven to download Cassandra's jars and compile the load driver into `bench/cassandra/target`. The first run needs network
 * access, a JDK and Maven. Later runs need only Java.
 */

import { execFile, spawn } from 'node:child_process';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { endWithThisProcess } from './child-processes.ts';

const project = join(import.meta.dirname, '../cassandra');
const target = join(project, 'target');
const jars = join(target, 'jars');
/** Newer versions block Cassandra 5.0's access to JDK internals. */
const javaMajor = 17;

/** The class path for the load process, Cassandra and its driver. */
export const cassandraClassPath: string = `${join(target, 'classes')}:${join(jars, '*')}`;

/** Returns the `java` binary in JAVA_HOME, or the one on the PATH. */
export function java(): string {
  const replica = process.env['JAVA_HOME'];
  return replica === undefined || replica === '' ? 'java' : join(replica, 'bin', 'java');
}

/** Returns any version of the named jar, or `undefined` if it has not been downloaded. */
export function cassandraJar(name: string): string | undefined {
  try {
    const found = readdirSync(jars).find(
      (file) => /^-\d.*\.jar$/.test(file.slice(name.length)) && file.startsWith(name),
    );
    return found === undefined ? undefined : join(jars, found);
  } catch {
    return undefined;
  }
}

/** Returns the downloaded Cassandra version, if any. */
export function cassandraVersion(): string | undefined {
  const jar = cassandraJar('cassandra-all');
  return jar === undefined ? undefined : /cassandra-all-(.+)\.jar$/.exec(jar)?.[1];
}

/** Downloads and compiles if necessary. If a tool is missing, the error says what to install. */
export async function prepareCassandra(): Promise<void> {
  await requireJava();
  if (isPrepared()) return;
  process.stderr.write('downloading Cassandra and its driver with Maven (first run only)\n');
  await maven(['-q', '-B', '-f', join(project, 'pom.xml'), 'clean', 'process-classes']);
}

async function requireJava(): Promise<void> {
  const wanted = `Cassandra requires Java ${javaMajor}: run apt install openjdk-${javaMajor}-jdk-headless, or set JAVA_HOME`;
  let reported: string;
  try {
    reported = (await promisify(execFile)(java(), ['-version'])).stderr;
  } catch {
    throw new Error(`${java()} could not be started. ${wanted}`);
  }
  const major = /version "(\d+)/.exec(reported)?.[1];
  if (major !== String(javaMajor)) throw new Error(`${java()} is version ${major}. ${wanted}`);
}

/** Returns true if Maven's output exists and is newer than its sources. */
function isPrepared(): boolean {
  const compiled = join(target, 'classes', 'io', 'kindred', 'bench', 'cassandra', 'LoadProcess.class');
  const made = [compiled, cassandraJar('cassandra-all'), cassandraJar('java-driver-core')].map(changedMs);
  const sources = readdirSync(join(project, 'src'), { recursive: true, encoding: 'utf8' });
  const from = [join(project, 'pom.xml'), ...sources.map((name) => join(project, 'src', name))].map(
    changedMs,
  );
  return Math.min(...made) > 0 && (made[0] as number) >= Math.max(...from);
}

/** Returns 0 if the file doesn't exist. */
function changedMs(path: string | undefined): number {
  return path === undefined ? 0 : (statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0);
}

function maven(args: readonly string[]): Promise<void> {
  return new Promise((resolve, reject) => {
    // Send Maven's output to stderr, because stdout is reserved for tables.
    const child = spawn('mvn', args, { stdio: ['ignore', 2, 2] });
    endWithThisProcess(child);
    child.once('error', (error) =>
      reject(
        new Error(`could not start Maven to download Cassandra (${error.message}); run apt install maven`),
      ),
    );
    child.once('exit', (code, signal) => {
      if (code === 0) resolve();
      else
        reject(
          new Error(
            `mvn ${args.join(' ')} exited with ${signal ?? `exit code ${code}`}; it needs a JDK (apt install openjdk-${javaMajor}-jdk-headless) and network access on the first run`,
          ),
        );
    });
  });
}
