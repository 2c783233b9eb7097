/** Reads the selected key once, and reads it again after a resolution to report what happened. */

import { useQuery } from '@tanstack/react-query';
import { CircleCheck, RefreshCw } from 'lucide-react';
import { type ReactElement, useEffect, useRef, useState } from 'react';
import { Link } from 'wouter';
import { keyValue } from '../../api/clients.ts';
import { guardedKey, keyLabel, keyMessage } from '../../api/keys.ts';
import { usePermissions } from '../../api/session.ts';
import { type GetResponse, GetResponse_State } from '../../gen/kindred/v1/kv_pb.ts';
import { confirmDiscard } from '../../shell/drafts.ts';
import { keyLink, type LinkedKey } from '../../shell/links.ts';
import { hexOf } from '../../text/values.ts';
import { Button } from '../../ui/button.tsx';
import { Card } from '../../ui/page.tsx';
import { Empty, Loaded, Notice } from '../../ui/states.tsx';
import { ValueView } from '../../ui/value-view.tsx';
import { Siblings } from './siblings.tsx';

interface ResolverProps {
  readonly target: LinkedKey;
  onRead(link: string, hasSiblings: boolean): void;
}

export function Resolver({ target, onRead }: ResolverProps): ReactElement {
  const link = keyLink('conflicts', target);
  const mayInspect = usePermissions().may('inspect', target.bucket, guardedKey(target));
  /** The context of the user's last write. */
  const [written, setWritten] = useState<Uint8Array>();
  const minContext = written ?? new Uint8Array();
  const query = useQuery({
    queryKey: ['siblings', link, hexOf(minContext)],
    queryFn: ({ signal }) =>
      keyValue.get({ key: keyMessage(target), options: { minContext } }, { signal, timeoutMs: 30_000 }),
    // The siblings must not change while the user decides between them.
    staleTime: 'static',
    gcTime: 0,
    structuralSharing: false,
  });
  const hasSiblings = query.data && query.data.state === GetResponse_State.CONFLICT;
  useEffect(() => {
    if (hasSiblings !== undefined) onRead(link, hasSiblings);
  }, [link, hasSiblings, onRead]);
  const heading = useRef<HTMLHeadingElement>(null);
  // A write removes the focused button, and its outcome appears under the heading.
  useEffect(() => {
    if (written !== undefined) heading.current?.focus();
  }, [written]);
  return (
    <div className="stack">
      <div className="card-header conflicts-heading">
        <h2 ref={heading} tabIndex={-1} title={keyLabel(target)}>
          {keyLabel(target)}
        </h2>
        <div className="row">
          {mayInspect && (
            <Link className="button small" href={keyLink('key', target)}>
              Show the versions
            </Link>
          )}
          <Button small icon={RefreshCw} onClick={() => confirmDiscard() && void query.refetch()}>
            Read again
          </Button>
        </div>
      </div>
      {written !== undefined && <Outcome read={query.data} />}
      <Loaded query={query}>
        {(read) => {
          const [version] = read.versions;
          if (hasSiblings)
            return <Siblings key={hexOf(read.context)} target={target} read={read} onWritten={setWritten} />;
          if (version !== undefined) {
            return (
              <Card title="Current value" description="This key has no siblings.">
                <ValueView version={version} />
              </Card>
            );
          }
          return (
            <div className="card">
              <Empty icon={CircleCheck} title="This key has no value">
                It was deleted, has expired, or was never written.
              </Empty>
            </div>
          );
        }}
      </Loaded>
    </div>
  );
}

function Outcome({ read }: { readonly read: GetResponse | undefined }): ReactElement {
  if (read === undefined) return <Notice tone="neutral">Your decision was stored.</Notice>;
  if (read.state !== GetResponse_State.CONFLICT) {
    return <Notice tone="success">Your decision was stored, and the conflict is resolved.</Notice>;
  }
  return (
    <Notice tone="warning">
      Your decision was stored, but another write arrived in the meantime and survives as a sibling. The key
      has {read.versions.length} siblings, so decide again.
    </Notice>
  );
}
