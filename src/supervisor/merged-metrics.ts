/**
 * Combines the metrics of a machine's shards, and gives every sample a `shard` label. The Prometheus text format requires all samples
 * of a metric to follow its `# HELP` and `# TYPE` lines, which may appear only once.
 */
export function mergedMetrics(texts: readonly (readonly [shard: string, text: string])[]): string {
  const families = new Map<string, { readonly comments: Set<string>; readonly samples: string[] }>();
  for (const [shard, text] of texts) {
    let name = '';
    for (const line of text.split('\n')) {
      if (line === '') continue;
      const isComment = line.startsWith('#');
      if (isComment) name = line.split(' ', 3)[2] ?? name;
      const family = families.get(name) ?? { comments: new Set(), samples: [] };
      families.set(name, family);
      if (isComment) family.comments.add(line);
      else family.samples.push(labeled(line, `shard="${shard}"`));
    }
  }
  return [...families.values()]
    .map(({ comments, samples }) => `${[...comments, ...samples].join('\n')}\n`)
    .join('');
}

function labeled(sample: string, label: string): string {
  const end = sample.search(/[{ ]/);
  const [name, rest] = [sample.slice(0, end), sample.slice(end)];
  if (rest.startsWith(' ')) return `${name}{${label}}${rest}`;
  return `${name}{${label}${rest.startsWith('{}') ? '' : ','}${rest.slice(1)}`;
}
