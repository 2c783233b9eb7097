import { Pencil, Plus, RefreshCw, Trash2 } from 'lucide-react';
import { type ReactElement, useState } from 'react';
import { Link } from 'wouter';
import { useClusterStatus } from '../../api/cluster-status.ts';
import { failureOf } from '../../api/failure.ts';
import { useBuckets } from '../../api/queries.ts';
import { usePermissions } from '../../api/session.ts';
import type { Bucket } from '../../gen/kindred/v1/bucket_pb.ts';
import { durationText, listText } from '../../text/format.ts';
import { Button, IconButton } from '../../ui/button.tsx';
import { Card, ScrollArea } from '../../ui/page.tsx';
import { Loaded } from '../../ui/states.tsx';
import { DeleteDialog, SettingsDialog } from './bucket-dialogs.tsx';
import { valuesOf } from './bucket-settings.ts';
import { type BucketSize, bucketSizeOf } from './bucket-sizes.ts';
import { useBucketSamples } from './use-bucket-samples.ts';

type OpenDialog =
  | { readonly kind: 'settings'; readonly bucket?: Bucket }
  | { readonly kind: 'delete'; readonly bucket: Bucket };

export function BucketsCard(): ReactElement {
  const buckets = useBuckets();
  const samples = useBucketSamples();
  const dropped = useClusterStatus().data?.droppedBuckets ?? [];
  const mayCreate = usePermissions()
    .prefixes('administer')
    .some(({ length }) => length === 0);
  const [dialog, setDialog] = useState<OpenDialog>();
  const close = (): void => setDialog(undefined);
  return (
    <Card
      title="Buckets"
      description="Each key counts once, however many replicas it has. A ~ marks an estimate from a sample."
      actions={
        <>
          <Button icon={RefreshCw} disabled={samples.isFetching} onClick={() => void samples.refetch()}>
            {samples.isFetching ? 'Counting…' : 'Count again'}
          </Button>
          {mayCreate && (
            <Button icon={Plus} onClick={() => setDialog({ kind: 'settings' })}>
              Create a bucket
            </Button>
          )}
        </>
      }
    >
      <Loaded query={buckets}>
        {(list) => (
          <ScrollArea label="Table of buckets">
            <table className="cluster-table cluster-buckets">
              <thead>
                <tr>
                  <th>Bucket</th>
                  <th className="number">Keys</th>
                  <th className="number">Size</th>
                  <th>Conflict policy</th>
                  <th className="number">Replicas</th>
                  <th>Reads</th>
                  <th>Writes</th>
                  <th>Durability</th>
                  <th className="number">TTL</th>
                  <th className="cluster-actions">
                    <span className="visually-hidden">Actions</span>
                  </th>
                </tr>
              </thead>
              <tbody>
                {list.map((bucket) => (
                  <BucketRow
                    key={bucket.name}
                    bucket={bucket}
                    size={bucketSizeOf(samples.data ?? [], bucket.name)}
                    onOpen={setDialog}
                  />
                ))}
              </tbody>
            </table>
          </ScrollArea>
        )}
      </Loaded>
      {samples.isError && (
        <p className="muted cluster-text">
          The keys could not be counted. {failureOf(samples.error).message}
        </p>
      )}
      {dropped.length > 0 && (
        <p className="muted cluster-text">
          The nodes are still deleting the keys of {listText(dropped)}. You can reuse a name after its keys
          are gone.
        </p>
      )}
      {dialog?.kind === 'settings' && <SettingsDialog bucket={dialog.bucket} onClose={close} />}
      {dialog?.kind === 'delete' && <DeleteDialog name={dialog.bucket.name} onClose={close} />}
    </Card>
  );
}

function BucketRow({
  bucket,
  size,
  onOpen,
}: {
  readonly bucket: Bucket;
  readonly size: BucketSize;
  onOpen(dialog: OpenDialog): void;
}): ReactElement {
  const { may, prefixes } = usePermissions();
  const { name, defaultTtl } = bucket;
  const values = valuesOf(bucket);
  return (
    <tr>
      <th scope="row" title={name}>
        {prefixes('read', name).length > 0 ? (
          <Link href={`/data?${new URLSearchParams({ bucket: name })}`}>{name}</Link>
        ) : (
          name
        )}
      </th>
      <td className="number">{size.keys}</td>
      <td className="number">{size.bytes}</td>
      <td>{values.conflict_policy}</td>
      <td className="number" title={values.copies || undefined}>
        {values.copies || values.replication}
        {values.leader_region !== '' && (
          <small className="muted cluster-leader">Leader region: {values.leader_region}</small>
        )}
      </td>
      <td>{values.read_level}</td>
      <td>
        {values.write_level}
        {values.handoff === 'sloppy' && ', sloppy'}
      </td>
      <td>{values.durability}</td>
      <td className="number">{defaultTtl === undefined ? '–' : durationText(defaultTtl)}</td>
      <td className="cluster-actions">
        {may('administer', name) && (
          <>
            <IconButton
              icon={Pencil}
              label={`Change ${name}`}
              onClick={() => onOpen({ kind: 'settings', bucket })}
            />
            {name !== 'default' && (
              <IconButton
                icon={Trash2}
                label={`Delete ${name}`}
                onClick={() => onOpen({ kind: 'delete', bucket })}
              />
            )}
          </>
        )}
      </td>
    </tr>
  );
}
