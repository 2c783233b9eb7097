/** The request was routed with a different cluster map than this node's. It wasn't executed, and the caller must route it again. */
export class WrongLayoutError extends Error {
  override readonly name = 'WrongLayoutError';
}
