/** The only real timer that the simulator uses, captured before the guard blocks it. */

export const realSetImmediate: typeof setImmediate = setImmediate;
