/** Writes a CycloneDX 1.6 software bill of materials (SBOM). It has no timestamp or serial number, so that it is reproducible. */

/** A package. It has no download URL or path, because those depend on the machine that builds the release. */
export interface Component {
  /** The package URL, such as `pkg:npm/zod@4.6.7`. */
  readonly purl: string;
  readonly name: string;
  readonly version: string;
  /** An SPDX expression, if the package declares one. */
  readonly license?: string | undefined;
  /** The package URLs of the direct dependencies, if they are known. */
  readonly dependsOn?: readonly string[] | undefined;
}

/** Merges repeated components. The release itself depends on each component that no other component depends on. */
export function sbomText(version: string, components: readonly Component[]): string {
  const byPurl = Map.groupBy(components, ({ purl }) => purl);
  const purls = [...byPurl.keys()].sort();
  const needed = new Set(components.flatMap(({ dependsOn = [] }) => dependsOn));
  const unknown = [...needed].filter((purl) => !byPurl.has(purl));
  if (unknown.length > 0) throw new Error(`the SBOM has no component for ${unknown.join(', ')}`);

  const entries: object[] = [];
  const dependencies = [{ ref: 'kindred', dependsOn: purls.filter((purl) => !needed.has(purl)) }];
  for (const purl of purls) {
    const repeats = byPurl.get(purl) as [Component, ...Component[]];
    entries.push(entryOf(repeats[0]));
    // In CycloneDX, an empty list means that a component has no dependencies, and no list means that they are unknown.
    if (repeats[0].dependsOn === undefined) continue;
    dependencies.push({
      ref: purl,
      dependsOn: [...new Set(repeats.flatMap(({ dependsOn = [] }) => dependsOn))].sort(),
    });
  }
  const sbom = {
    bomFormat: 'CycloneDX',
    specVersion: '1.6',
    version: 1,
    metadata: { component: { type: 'application', 'bom-ref': 'kindred', name: 'Kindred', version } },
    components: entries,
    dependencies,
  };
  return `${JSON.stringify(sbom, null, 2)}\n`;
}

function entryOf({ purl, name, version, license }: Component): object {
  const licenses = license ? [{ expression: license }] : undefined;
  return { type: 'library', 'bom-ref': purl, name, version, purl, licenses };
}
