/** Lets a test pass only the parts of a dependency that the code under test uses. */

export type DeepPartial<T> = T extends (...parameters: infer Parameters) => infer Result
  ? (...parameters: Parameters) => DeepPartial<Result>
  : T extends Promise<infer Value>
    ? Promise<DeepPartial<Value>>
    : T extends string | number | boolean | undefined | Uint8Array | Error
      ? T
      : { readonly [Key in keyof T]?: T[Key] | DeepPartial<T[Key]> | undefined };

/** The compiler still checks every member that is present. Code that uses a missing member throws, which fails the test. */
export function partial<T>(value: DeepPartial<NoInfer<T>>): T {
  return value as T;
}
