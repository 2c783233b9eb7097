import { BlindWrite } from '../../../src/gen/kindred/v1/types.ts';

export const key: { key: Buffer } = { key: Buffer.from('k') };

export const text = (data: string): { data: Buffer } => ({ data: Buffer.from(data) });

export const addSibling: { readonly $case: 'blind'; readonly value: BlindWrite } = {
  $case: 'blind',
  value: BlindWrite.BLIND_WRITE_ADD_SIBLING,
};

/** Returns each version's data as text, or `deleted` for a deletion. */
export function dataOf(versions: readonly { readonly body?: unknown }[]): string[] {
  return versions.map(({ body }) => {
    const { $case, value } = body as { $case: string; value: { data?: Uint8Array } };
    return $case === 'value' ? Buffer.from(value.data ?? []).toString() : $case;
  });
}
