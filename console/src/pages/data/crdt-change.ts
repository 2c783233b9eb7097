import type { MessageInitShape } from '@bufbuild/protobuf';
import type { ChangeSchema } from '../../gen/kindred/v1/kv_pb.ts';
import { keyOfText } from '../../text/bytes.ts';
import type { CrdtType } from '../../ui/crdt-tree.tsx';

export type ChangeInit = MessageInitShape<typeof ChangeSchema>;

/** A change to a CRDT, as the user types it. */
export interface ChangeDraft {
  readonly path: readonly string[];
  /** The name of a field under `path`, or empty to change the value at `path` itself. */
  readonly field: string;
  readonly type: CrdtType;
  readonly text: string;
  /** The content type and metadata of the register that is being assigned. */
  readonly register?: { readonly contentType: string; readonly metadata: Record<string, string> } | undefined;
}

/** Returns undefined if the text is not valid for the type. */
export function changeOf({ field, type, text, register, ...draft }: ChangeDraft): ChangeInit | undefined {
  const path = field === '' ? [...draft.path] : [...draft.path, field];
  if (type === 'flag') return { path, change: { case: type, value: text !== 'false' } };
  if (type === 'assign')
    return { path, change: { case: type, value: { ...register, data: keyOfText(text) } } };
  if (type === 'set' || type === 'onceSet') {
    return text === '' ? undefined : { path, change: { case: type, value: { add: [keyOfText(text)] } } };
  }
  if (!/^-?\d+$/.test(text)) return undefined;
  const number = BigInt(text);
  const isInRange = BigInt.asIntN(64, number) === number && (type !== 'countUp' || number >= 0n);
  return isInRange ? { path, change: { case: type, value: String(number) } } : undefined;
}
