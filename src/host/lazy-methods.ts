/** An object whose methods `Name` return promises. */
type WithAsyncMethods<Name extends string> = Readonly<Record<Name, (...input: never[]) => Promise<unknown>>>;

/**
 * Creates proxy methods that await `load` and then call the method of the same name, so that a feature's `api` loads no
 * code until it is used.
 */
export function createLazyMethods<Name extends string, Target extends WithAsyncMethods<Name>>(
  load: () => Promise<Target>,
  names: readonly Name[],
): Pick<Target, Name>;
export function createLazyMethods(load: () => Promise<WithAsyncMethods<string>>, names: readonly string[]): object {
  return Object.fromEntries(names.map((name) => [name, async (...input: never[]) => (await load())[name]?.(...input)]));
}
