/** The keys that a scan has found, and the scan's progress. */

import { Check, Pause, Play } from 'lucide-react';
import type { ReactElement } from 'react';
import { Link } from 'wouter';
import { failureOf } from '../../api/failure.ts';
import { keyLabel } from '../../api/keys.ts';
import { keyLink, type LinkedKey } from '../../shell/links.ts';
import { plural } from '../../text/format.ts';
import { Button } from '../../ui/button.tsx';
import { Card } from '../../ui/page.tsx';
import { Notice } from '../../ui/states.tsx';
import type { ConflictScan } from './use-conflict-scan.ts';

interface ListProps {
  readonly scan: ConflictScan;
  readonly prefix: string;
  readonly selected: LinkedKey | undefined;
  /** The links of the keys that have been resolved since the scan started. */
  readonly resolved: ReadonlySet<string>;
}

export function ConflictList({ scan, prefix, selected, resolved }: ListProps): ReactElement {
  const { keys, fraction, status, error, stop, resume } = scan;
  const isRunning = status === 'running';
  const progress = status === 'done' ? 'The scan is complete' : `${Math.floor(100 * fraction)}% scanned`;
  const selectedLink = selected && keyLink('conflicts', selected);
  const suffix = prefix === '' ? '' : `&${new URLSearchParams({ prefix })}`;
  return (
    <Card title="Keys with siblings" description={`${progress}, ${plural(keys.length, 'key')} found.`}>
      {status !== 'done' && (
        <div className="conflicts-progress">
          <progress aria-label="Scan progress" value={fraction} />
          <Button small icon={isRunning ? Pause : Play} onClick={isRunning ? stop : resume}>
            {isRunning ? 'Stop' : 'Resume'}
          </Button>
        </div>
      )}
      {status === 'failed' && <Notice tone="danger">{failureOf(error).message}</Notice>}
      {keys.length > 0 && (
        <ul className="conflicts-keys">
          {keys.map((key) => {
            const link = keyLink('conflicts', key);
            return (
              <li key={link}>
                <Link href={link + suffix} aria-current={link === selectedLink} title={keyLabel(key)}>
                  <span className="mono">{keyLabel(key)}</span>
                  {resolved.has(link) && <Check role="img" aria-label="Resolved" size={15} />}
                </Link>
              </li>
            );
          })}
        </ul>
      )}
    </Card>
  );
}
