/** Combines the metrics of a machine's shards into the response to one scrape. */

interface Sample {
  readonly shard: string;
  readonly line: string;
  /** The value of the `peer` label. */
  readonly peer: string | undefined;
}

interface Family {
  readonly comments: Set<string>;
  readonly samples: Sample[];
}

/** Alerts and the Helm chart's controller take the minimum and maximum of these metrics, so no value may be lost. */
const stateMetrics: ReadonlySet<string> = new Set(['kindred_node_state', 'kindred_peer_slow']);

/**
 * Gives every sample a `shard` label. The Prometheus text format requires all samples of a metric to follow its `# HELP` and `# TYPE`
 * lines, which may appear only once.
 *
 * Every shard has series about every peer, and all of them together would grow with the square of the shards. The result therefore
 * describes each peer from the view of only a few shards. Samples are omitted instead of added up, so that existing queries find the
 * labels that they join on, and a shard's restart doesn't look like the reset of a larger counter.
 */
export function mergedMetrics(texts: readonly (readonly [shard: string, text: string])[]): string {
  const families = familiesOf(texts);
  const reporters = reportersOf(families);
  const isReported = ({ shard, peer }: Sample): boolean =>
    peer === undefined || reporters.get(peer)?.has(shard) === true;
  return [...families]
    .map(([name, { comments, samples }]) => {
      const kept = samples.filter(isReported);
      if (stateMetrics.has(name)) kept.push(...otherStates(samples, kept));
      return `${[...comments, ...kept.map(labeled)].join('\n')}\n`;
    })
    .join('');
}

function familiesOf(texts: readonly (readonly [shard: string, text: string])[]): ReadonlyMap<string, Family> {
  const families = new Map<string, Family>();
  for (const [shard, text] of texts) {
    let name = '';
    for (const line of text.split('\n')) {
      if (line === '') continue;
      const isComment = line.startsWith('#');
      if (isComment) name = line.split(' ', 3)[2] ?? name;
      const family = families.get(name) ?? { comments: new Set(), samples: [] };
      families.set(name, family);
      if (isComment) family.comments.add(line);
      else family.samples.push({ shard, line, peer: /[{,]peer="([^"]*)"/.exec(line)?.[1] });
    }
  }
  return families;
}

/**
 * For each peer, returns the shards that share data with it, or else the first shard that knows it. All machines divide their
 * partitions in the same order (`assignShards`), so a shard shares data with only about two shards of each other machine.
 */
function reportersOf(families: ReadonlyMap<string, Family>): ReadonlyMap<string, ReadonlySet<string>> {
  const reporters = new Map<string, Set<string>>();
  for (const { shard, line, peer = '' } of families.get('kindred_peer_info')?.samples ?? [])
    if (line.includes('shares_data="true"'))
      reporters.set(peer, (reporters.get(peer) ?? new Set()).add(shard));
  // The states come first, because a shard that has a peer's state also has its other series.
  for (const family of [families.get('kindred_node_state'), ...families.values()])
    for (const { shard, peer } of family?.samples ?? [])
      if (peer !== undefined && !reporters.has(peer)) reporters.set(peer, new Set([shard]));
  return reporters;
}

/** Returns one sample for each state of a peer that is missing from `kept`. */
function otherStates(samples: readonly Sample[], kept: readonly Sample[]): Sample[] {
  // Without its shard, a line consists of the peer and its state.
  const seen = new Set(kept.map(({ line }) => line));
  return samples.filter(({ line }) => !seen.has(line) && seen.add(line));
}

function labeled({ shard, line }: Sample): string {
  const label = `shard="${shard}"`;
  const end = line.search(/[{ ]/);
  const [name, rest] = [line.slice(0, end), line.slice(end)];
  if (rest.startsWith(' ')) return `${name}{${label}}${rest}`;
  return `${name}{${label}${rest.startsWith('{}') ? '' : ','}${rest.slice(1)}`;
}
