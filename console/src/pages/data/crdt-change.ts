import type { MessageInitShape } from '@bufbuild/protobuf';
import type { ChangeSchema } from '../../gen/kindred/v1/kv_pb.ts';
import type { MergedValue } from '../../gen/kindred/v1/types_pb.ts';
import { keyOfText } from '../../text/bytes.ts';
import { hexOf } from '../../text/values.ts';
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

/** A node accepts some changes that store nothing. Returns the reason if `after` shows that this was one of them. */
export function ignoredChange(
  { path = [], change }: ChangeInit,
  before: MergedValue | undefined,
  after: MergedValue | undefined,
): string | undefined {
  const [was, is] = [before, after].map((value) =>
    path.reduce<MergedValue | undefined>((parent, name) => parent?.fields[name], value),
  );
  switch (change?.case) {
    case 'onceSet': {
      const members = new Set(is?.onceSet?.members.map((member) => hexOf(member)));
      const isMissing = change.value.add?.some((member) => !members.has(hexOf(member)));
      return isMissing ? "this member was removed, and a two-phase set doesn't accept it again" : undefined;
    }
    case 'count':
    case 'countUp':
    case 'flag':
      if ((was?.[change.case] ?? is?.[change.case]) !== undefined) return undefined;
      return change.case === 'flag'
        ? 'a missing flag already reads as false, so Kindred stores a flag only when you enable it'
        : 'a missing counter already reads as 0, so Kindred stores a counter only when you add another amount';
    default:
      return undefined;
  }
}
