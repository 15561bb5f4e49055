/**
 * The type in which `T` arrives if none of its classes is registered: the result of `toJSON`, or else the fields
 * without the methods. The compiler cannot tell the getter of a class from a field. Getters are not sent, so `Omit`
 * them.
 */
export type PlainData<T> = unknown extends T
  ? T
  : T extends Unchanged
    ? T
    : T extends readonly unknown[]
      ? PlainList<T>
      : T extends ReadonlyMap<infer Key, infer Item>
        ? Map<PlainData<Key>, PlainData<Item>>
        : T extends ReadonlySet<infer Item>
          ? Set<PlainData<Item>>
          : T extends { toJSON(...parameters: never[]): infer Json }
            ? PlainJson<Json, T>
            : PlainFields<T>;

type Unchanged =
  | string
  | number
  | bigint
  | boolean
  | null
  | undefined
  | void
  | Date
  | ArrayBuffer
  | ArrayBufferView
  | TemporalValue;

/** Described by its tag, because a program may compile without the types of Temporal. */
interface TemporalValue {
  readonly [Symbol.toStringTag]: `Temporal.${string}`;
}

/**
 * The compiler resolves an array type lazily, which a recursive type such as that of a JSON column needs. Only tuples
 * are mapped.
 */
type PlainList<T extends readonly unknown[]> = T[number][] extends T
  ? PlainData<T[number]>[]
  : { [Index in keyof T]: PlainData<T[Index]> };

/** The type of a `toJSON` result. One that is `T` itself is mapped by its fields, which ends the recursion. */
type PlainJson<Json, T> = unknown extends Json ? unknown : Json extends T ? PlainFields<Json> : PlainData<Json>;

type PlainFields<T> = { [Key in keyof T as SentKey<Key, Exclude<T[Key], undefined>>]: PlainData<T[Key]> };

/** `Key` if the field is sent, and `never` for a symbol key or a field that holds a function or a symbol. */
type SentKey<Key, Field> = Key extends symbol
  ? never
  : unknown extends Field
    ? Key
    : [Field] extends [symbol | ((...parameters: never[]) => unknown)]
      ? never
      : Key;
