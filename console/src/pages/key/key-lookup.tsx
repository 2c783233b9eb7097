/** The form that chooses a key, and the sample keys that appear until one is chosen. */

import { useQuery } from '@tanstack/react-query';
import { KeyRound, Search } from 'lucide-react';
import { type ReactElement, useState } from 'react';
import { Link, useLocation } from 'wouter';
import { keyValue } from '../../api/clients.ts';
import { keyLabel, keyOfMessage } from '../../api/keys.ts';
import { usePermissions } from '../../api/session.ts';
import { keyLink, type LinkedKey } from '../../shell/links.ts';
import { keyOfText, keyText } from '../../text/bytes.ts';
import { BucketSelect } from '../../ui/bucket-select.tsx';
import { Button } from '../../ui/button.tsx';
import { Field } from '../../ui/field.tsx';
import { Empty, Loaded } from '../../ui/states.tsx';

interface LookupProps {
  readonly bucket: string;
  readonly target: LinkedKey | undefined;
}

export function KeyLookup({ bucket, target }: LookupProps): ReactElement {
  const [, navigate] = useLocation();
  const [key, setKey] = useState(target === undefined ? '' : keyText(target.key));
  const [group, setGroup] = useState(target?.group === undefined ? '' : keyText(target.group));
  const [shown, setShown] = useState(target && keyLink('key', target));
  // Follow links and the back button without remounting the form, which would lose the keyboard focus.
  if (target !== undefined && shown !== keyLink('key', target)) {
    setShown(keyLink('key', target));
    setKey(keyText(target.key));
    setGroup(target.group === undefined ? '' : keyText(target.group));
  }
  return (
    <form
      className="key-lookup"
      aria-label="Look up a key"
      onSubmit={(event) => {
        event.preventDefault();
        navigate(
          keyLink('key', { bucket, key: keyOfText(key), group: group ? keyOfText(group) : undefined }),
        );
      }}
    >
      <BucketSelect
        verbs={['inspect', 'read']}
        value={bucket}
        onChange={(name) => navigate(`/key?${new URLSearchParams({ bucket: name })}`)}
      />
      <Field label="Key">
        <input
          required
          spellCheck={false}
          autoCapitalize="off"
          value={key}
          onChange={(event) => setKey(event.target.value)}
        />
      </Field>
      <Field label="Group">
        <input
          placeholder="None"
          spellCheck={false}
          autoCapitalize="off"
          value={group}
          onChange={(event) => setGroup(event.target.value)}
        />
      </Field>
      <Button type="submit" variant="primary" icon={Search}>
        Inspect
      </Button>
    </form>
  );
}

export function NoKeyChosen({ bucket }: { readonly bucket: string }): ReactElement {
  const { prefixes, may } = usePermissions();
  const readable = [...prefixes('read', bucket), ...prefixes('inspect', bucket)].filter((candidate) =>
    may('read', bucket, candidate),
  );
  const prefix = readable.find((candidate) => may('inspect', bucket, candidate)) ?? readable[0];
  return (
    <div className="card">
      <Empty
        icon={KeyRound}
        tone="accent"
        title="Choose a key"
        action={prefix !== undefined && <SampleKeys bucket={bucket} prefix={prefix} />}
      >
        See who changed a key, where it is on the ring, and what each replica stores. The key doesn't have to
        exist.
      </Empty>
    </div>
  );
}

function SampleKeys({
  bucket,
  prefix,
}: {
  readonly bucket: string;
  readonly prefix: Uint8Array;
}): ReactElement {
  const samples = useQuery({
    queryKey: ['sample-keys', bucket, keyText(prefix)],
    async queryFn({ signal }) {
      const keys: LinkedKey[] = [];
      for await (const { rows } of keyValue.scan(
        { range: { bucket, prefix }, limit: 8n },
        { signal, timeoutMs: 30_000 },
      )) {
        for (const { key } of rows) if (key !== undefined) keys.push(keyOfMessage(bucket, key));
      }
      return keys;
    },
  });
  return (
    <Loaded query={samples}>
      {(keys) =>
        keys.length > 0 && (
          <nav className="row key-samples" aria-label="Sample keys">
            {keys.map((key) => (
              <Link key={keyLink('key', key)} className="mono" href={keyLink('key', key)}>
                {keyLabel(key)}
              </Link>
            ))}
          </nav>
        )
      }
    </Loaded>
  );
}
