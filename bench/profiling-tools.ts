/** Benches that are run to find where time or memory goes. A release publishes neither figures nor goals for them, so every list has them apart. */
export const profilingTools: readonly string[] = [
  'console',
  'files',
  'rollouts',
  'processes',
  'objects',
  'gateway',
  'work',
  'log',
  'local',
  'interest',
  'devices',
  'device-directory',
  'wanted-state',
];

/** Splits a list into benchmarks and profiling tools, and keeps its order. */
export function splitTools<Item>(
  items: readonly Item[],
  nameOf: (item: Item) => string,
): { readonly benchmarks: readonly Item[]; readonly tools: readonly Item[] } {
  const isTool = (item: Item): boolean => profilingTools.includes(nameOf(item));
  return { benchmarks: items.filter((item) => !isTool(item)), tools: items.filter(isTool) };
}

/** The names for a line of help: the benchmarks, and then the profiling tools. */
export function namesToText(names: readonly string[]): string {
  const { benchmarks, tools } = splitTools(names, (name) => name);
  return benchmarks.join(', ') + (tools.length === 0 ? '' : `; profiling tools: ${tools.join(', ')}`);
}
