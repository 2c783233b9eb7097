/** Converts each package manager's list of dependencies to SBOM components. */

import { lockedPath } from '../lockfile.ts';
import type { Component } from './sbom.ts';

interface NpmPackage {
  readonly name?: string;
  readonly version: string;
  readonly license?: string;
  readonly dependencies?: object;
  readonly optionalDependencies?: object;
  readonly peerDependencies?: object;
  readonly peerDependenciesMeta?: Readonly<Record<string, { readonly optional?: boolean }>>;
}

/**
 * Follows `package-lock.json` from a workspace and from the dev dependencies that it has `bundled`. `npm sbom --omit dev` can't
 * replace this function, because it omits runtime dependencies that a dev dependency also uses.
 */
export function npmComponents(
  lockfile: string,
  workspace: string,
  bundled: readonly string[] = [],
): Component[] {
  const { packages } = JSON.parse(lockfile) as { packages: Record<string, NpmPackage> };
  const found = new Map<string, Component>();
  const visit = (path: string, extra: readonly string[] = []): string => {
    const entry = packages[path] as NpmPackage;
    const component = identify('npm', entry.name ?? path.replace(/.*node_modules\//, ''), entry.version);
    if (found.has(path)) return component.purl;
    const dependsOn: string[] = [];
    found.set(path, { ...component, license: entry.license, dependsOn });
    const peers = Object.keys(entry.peerDependencies ?? {}).filter(
      (name) => entry.peerDependenciesMeta?.[name]?.optional !== true,
    );
    for (const name of [
      ...Object.keys({ ...entry.dependencies, ...entry.optionalDependencies }),
      ...peers,
      ...extra,
    ]) {
      const dependency = lockedPath(packages, path, name);
      if (dependency === undefined)
        throw new Error(`${component.name} needs ${name}, which is not in the lockfile`);
      dependsOn.push(visit(dependency));
    }
    return component.purl;
  };
  visit(workspace, bundled);
  return [...found.values()];
}

interface PythonPackage {
  readonly name: string;
  readonly version: string;
  readonly requires_dist?: readonly string[];
}

/** Reads the output of `pip install --report`. Licenses are omitted, because only some versions of pip report SPDX expressions. */
export function pipComponents(report: string): Component[] {
  const packages = (JSON.parse(report) as { install: { metadata: PythonPackage }[] }).install.map(
    ({ metadata }) => metadata,
  );
  const nameIn = (requirement: string): string =>
    requirement
      .replace(/[^\w.-].*/, '')
      .replace(/[_.]/g, '-')
      .toLowerCase();
  const componentOf = ({ name, version }: PythonPackage): Component =>
    identify('pypi', nameIn(name), version);
  return packages.map((each) => {
    const required = (each.requires_dist ?? []).filter((text) => !/\bextra\s*==/.test(text)).map(nameIn);
    const dependencies = packages.map(componentOf).filter(({ name }) => required.includes(name));
    return { ...componentOf(each), dependsOn: dependencies.map(({ purl }) => purl) };
  });
}

/** Reads the output of `go mod edit -json`. A `go.mod` file also lists the indirect dependencies, but it has no licenses. */
export function goComponents(goMod: string, version: string): Component[] {
  const parsed = JSON.parse(goMod) as {
    Module: { Path: string };
    Require: { Path: string; Version: string }[];
  };
  const required = parsed.Require.map((module) => identify('golang', module.Path, module.Version));
  const dependsOn = required.map(({ purl }) => purl);
  return [{ ...identify('golang', parsed.Module.Path, `v${version}`), dependsOn }, ...required];
}

/** Reads the output of `cargo tree`, in which each line has the form `DEPTH NAME vVERSION|LICENSE|`. */
export function cargoComponents(tree: string): Component[] {
  const listsByDepth: string[][] = [];
  return tree
    .trim()
    .split('\n')
    .map((line) => {
      const match = /^(\d+) (\S+) v([^ |]+).*\|(.*)\|/.exec(line);
      if (match === null) throw new Error(`unexpected output from cargo tree: ${line}`);
      const [, depth, name = '', version = '', license = ''] = match;
      const component = identify('cargo', name, version);
      const dependsOn: string[] = [];
      listsByDepth[Number(depth) - 1]?.push(component.purl);
      listsByDepth[Number(depth)] = dependsOn;
      // Older crates separate alternative licenses with a slash.
      return { ...component, license: license.replace(/ ?\/ ?/g, ' OR '), dependsOn };
    });
}

interface MavenArtifact extends Pick<Component, 'purl' | 'name' | 'version'> {
  readonly licenses?: readonly {
    readonly expression?: string;
    readonly license?: { readonly id?: string };
  }[];
}

/** Reads the SBOM that the CycloneDX Maven plugin writes for one module. */
export function mavenComponents(sbom: string): Component[] {
  const { metadata, components, dependencies } = JSON.parse(sbom) as {
    metadata: { component: MavenArtifact };
    components: MavenArtifact[];
    dependencies: { ref: string; dependsOn: string[] }[];
  };
  return [metadata.component, ...components].map(({ purl, name, version, licenses = [] }) => ({
    purl,
    name,
    version,
    // In a POM, several licenses are alternatives.
    license: licenses.flatMap(({ expression, license }) => expression ?? license?.id ?? []).join(' OR '),
    dependsOn: dependencies.find(({ ref }) => ref === purl)?.dependsOn,
  }));
}

function identify(ecosystem: string, name: string, version: string): Component {
  return {
    purl: `pkg:${ecosystem}/${name.replace('@', '%40')}@${encodeURIComponent(version)}`,
    name,
    version,
  };
}
