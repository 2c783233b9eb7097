import { X } from 'lucide-react';
import { type ReactElement, type ReactNode, useState } from 'react';
import type { MergedValue } from '../gen/kindred/v1/types_pb.ts';
import { keyText, pathText } from '../text/bytes.ts';
import { countText } from '../text/format.ts';
import { Badge } from './badge.tsx';
import { Button } from './button.tsx';

export const crdtTypeNames = {
  count: 'Counter',
  countUp: 'Grow-only counter',
  atLeast: 'Maximum',
  atMost: 'Minimum',
  flag: 'Flag',
  assign: 'Register',
  set: 'Set',
  onceSet: 'Two-phase set',
} as const;

export type CrdtType = keyof typeof crdtTypeNames;

/** The controls that the Data page adds to the tree. */
export interface CrdtControls {
  forValue(path: readonly string[], type: CrdtType, value: MergedValue): ReactNode;
  forField(path: readonly string[]): ReactNode;
  removeMember(path: readonly string[], type: 'set' | 'onceSet', member: Uint8Array): void;
}

interface CrdtTreeProps {
  readonly value: MergedValue;
  readonly path?: readonly string[];
  readonly controls?: CrdtControls | undefined;
}

/** Shows a CRDT: its own values, followed by its fields. */
export function CrdtTree({ value, path = [], controls }: CrdtTreeProps): ReactElement {
  const types = (Object.keys(crdtTypeNames) as CrdtType[]).filter((type) => value[type] !== undefined);
  const fields = Object.entries(value.fields).sort(([a], [b]) => (a < b ? -1 : 1));
  return (
    <div className="crdt">
      {types.length + fields.length === 0 && <span className="muted">Empty</span>}
      {types.map((type) => (
        <div key={type} className="row">
          <Badge>{crdtTypeNames[type]}</Badge>
          <CrdtValue value={value} type={type} path={path} controls={controls} />
          {controls?.forValue(path, type, value)}
        </div>
      ))}
      <Limited items={fields}>
        {([name, field]) => (
          <div key={name} className="crdt-field" data-nested={Object.keys(field.fields).length > 0}>
            <code>{pathText([name])}</code>
            <CrdtTree value={field} path={[...path, name]} controls={controls} />
            {controls?.forField([...path, name])}
          </div>
        )}
      </Limited>
    </div>
  );
}

function CrdtValue(props: Required<CrdtTreeProps> & { readonly type: CrdtType }): ReactNode {
  const { value, type, path, controls } = props;
  if (type === 'flag') return <code>{String(value.flag)}</code>;
  if (type === 'assign') {
    const data = value.assign?.data ?? new Uint8Array();
    return (
      <Limited items={keyText(data).match(/.{1,40}/gsu) ?? []} wrap={(parts) => <code>{parts}</code>}>
        {(part) => part}
      </Limited>
    );
  }
  if (type !== 'set' && type !== 'onceSet') return <code>{countText(BigInt(value[type] ?? 0))}</code>;
  return (
    <Limited items={value[type]?.members ?? []}>
      {(member) => (
        <code key={keyText(member)} className="crdt-member">
          {keyText(member)}
          {controls !== undefined && (
            <button
              type="button"
              aria-label={`Remove the member ${keyText(member)}`}
              onClick={() => controls.removeMember(path, type, member)}
            >
              <X aria-hidden size={13} />
            </button>
          )}
        </code>
      )}
    </Limited>
  );
}

interface LimitedProps<Item> {
  readonly items: readonly Item[];
  wrap?(shown: ReactNode): ReactNode;
  children(item: Item): ReactNode;
}

/** Renders the first items, and more on request. A set or a map can have many thousands. */
function Limited<Item>({ items, wrap = (shown) => shown, children }: LimitedProps<Item>): ReactElement {
  const [limit, setLimit] = useState(50);
  return (
    <>
      {wrap(items.slice(0, limit).map(children))}
      {items.length > limit && (
        <Button small onClick={() => setLimit(8 * limit)}>
          Show more
        </Button>
      )}
    </>
  );
}
