import { Flame } from 'lucide-react';
import type { ReactElement } from 'react';
import { Link } from 'wouter';
import { useHealth } from '../../api/cluster-status.ts';
import { keyText } from '../../text/bytes.ts';
import { countText } from '../../text/format.ts';
import { Card, ScrollArea } from '../../ui/page.tsx';
import { Empty, Loaded } from '../../ui/states.tsx';
import { type HotKey, hotKeysOf } from './hot-keys.ts';

export function HotKeysCard(): ReactElement {
  const health = useHealth();
  return (
    <Card title="Hot keys" description="Estimated from a sample of the last ten seconds on all nodes.">
      <Loaded query={health}>{({ members }) => <HotKeys keys={hotKeysOf(members)} />}</Loaded>
    </Card>
  );
}

function rateText(rate: number): string {
  if (rate === 0) return '–';
  return rate < 1 ? '<1' : countText(rate);
}

function HotKeys({ keys }: { readonly keys: readonly HotKey[] }): ReactElement {
  if (keys.length === 0) {
    return (
      <Empty icon={Flame} title="No hot keys">
        The busiest keys appear here while clients read and write.
      </Empty>
    );
  }
  return (
    <ScrollArea label="Table of hot keys">
      <table className="cluster-table cluster-hot">
        <thead>
          <tr>
            <th>Key</th>
            <th>Bucket</th>
            <th className="number">Reads/s</th>
            <th className="number">Writes/s</th>
          </tr>
        </thead>
        <tbody>
          {keys.map(({ link, bucket, group, key, read, written }) => {
            const text = group === undefined ? keyText(key) : `${keyText(group)} › ${keyText(key)}`;
            return (
              <tr key={link}>
                <td title={text}>
                  <Link href={link} className="mono">
                    {text}
                  </Link>
                </td>
                <td title={bucket}>{bucket}</td>
                <td className="number">{rateText(read)}</td>
                <td className="number">{rateText(written)}</td>
              </tr>
            );
          })}
        </tbody>
      </table>
    </ScrollArea>
  );
}
