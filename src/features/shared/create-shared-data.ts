import { openUnlessAborted, runUnlessAborted } from '../../base/abort-listener.ts';
import { CancelSource } from '../../base/cancel.ts';
import { checkInteger } from '../../base/option-checks.ts';
import { takeOptions, writeOptions } from './method-options.ts';
import type { LocalMap, SharedCounter, SharedData, SharedMap, SharedQueue, SharedSet } from './api.ts';
import { CollectionHandle, readSignal } from './collection-handle.ts';
import type { SharedClient } from './shared-client.ts';
import { type EntryChange, isExpired, sumOf } from './shared-wire.ts';
import { textToValue, valueToText } from './shared-values.ts';

/** Maps the change types of a map to those of sets and queues. */
const itemTypes = { set: 'add', delete: 'delete' } as const;

/**
 * Creates `node.shared`, the public API of shared maps, counters, sets and queues. All four are stored as maps from
 * keys to JSON strings, and an empty response means that there is no value.
 *
 * `start` runs on the first call to a collection, so that a program without shared data loads neither the client nor
 * the replicated store below it.
 */
export function createSharedData(start: () => Promise<SharedClient>): SharedData {
  let starting: Promise<SharedClient> | undefined;
  const client = (): Promise<SharedClient> => (starting ??= start());
  return {
    map: (name) => createMap(new CollectionHandle('map', name, client)),
    counter: (name) => createCounter(new CollectionHandle('counter', name, client)),
    set: (name) => createSet(new CollectionHandle('set', name, client)),
    queue: (name) => createQueue(new CollectionHandle('queue', name, client)),
    join: async () => {
      await client();
    },
  };
}

/** Nothing checks that a stored value has the type that the program names. */
function createParser<Value>(): Parse<Value>;
function createParser(): Parse<unknown> {
  return textToValue;
}

type Parse<Value> = (text: string) => Value;

function createMap<Value>(handle: CollectionHandle): SharedMap<Value> {
  const parse = createParser<Value>();
  return {
    size: handle.size,
    clear: handle.clear,
    delete: handle.delete,
    isPartial: handle.isPartial,
    get: async (key, options) => {
      const text = await handle.callKey({ operation: 'get', key }, readSignal('map.get', options));
      return text === '' ? undefined : parse(text);
    },
    set: async (key, value, options) => {
      await handle.write('set', key, value, writeOptions.read('map.set', options));
    },
    setIfAbsent: async (key, value, options) =>
      handle.write('set-if-absent', key, value, writeOptions.read('map.setIfAbsent', options)),
    entries: async (options) => {
      const entries = await handle.entries(readSignal('map.entries', options));
      return new Map(entries.map(({ key, value }) => [key, parse(value)]));
    },
    local: async (options) =>
      openUnlessAborted(
        readSignal('map.local', options),
        async () => loadLocalMap(await handle.client(), handle.id, parse),
        async (local) => local.close(),
      ),
    changes$: handle.observe((changes) => changes.map(({ type, key, value }) => ({ type, key, value: parse(value) }))),
  };
}

async function loadLocalMap<Value>(client: SharedClient, id: string, parse: Parse<Value>): Promise<LocalMap<Value>> {
  const { clock } = client;
  const replica = await client.load(id);
  const parsed = new WeakMap<EntryChange, Value>();
  const cancel = new CancelSource();
  let respondedAt = clock.now();
  const onResponse = (): void => {
    respondedAt = clock.now();
  };
  void client.follow(id, cancel, onResponse, replica);
  return {
    get: (key) => {
      const entry = replica.entries.get(key);
      if (entry === undefined || isExpired(entry, clock.wallMs())) return undefined;
      if (!parsed.has(entry)) parsed.set(entry, parse(entry.value));
      return parsed.get(entry);
    },
    get ageMs() {
      return clock.now() - respondedAt;
    },
    close: () => cancel.cancel(),
    [Symbol.dispose]: () => cancel.cancel(),
  };
}

function createCounter(handle: CollectionHandle): SharedCounter {
  const add = async (amount = 1, options?: unknown): Promise<number> => {
    checkInteger('the amount', amount, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER);
    return Number(await handle.call({ operation: 'add', value: String(amount) }, readSignal('a counter', options)));
  };
  return {
    clear: handle.clear,
    isPartial: handle.isPartial,
    add,
    get: (options) => add(0, options),
    value$: handle.observe((changes, { entries }, isFirst) => (isFirst || changes.length > 0 ? [sumOf(entries)] : [])),
  };
}

function createSet(handle: CollectionHandle): SharedSet {
  return {
    size: handle.size,
    clear: handle.clear,
    delete: handle.delete,
    isPartial: handle.isPartial,
    // A set is a map whose keys are the members. The value 1 is a placeholder.
    add: async (member, options) => handle.write('set', member, 1, writeOptions.read('set.add', options)),
    has: async (key, options) =>
      (await handle.callKey({ operation: 'get', key }, readSignal('set.has', options))) !== '',
    values: async (options) => (await handle.entries(readSignal('set.values', options))).map(({ key }) => key),
    changes$: handle.observe((changes) => changes.map(({ type, key }) => ({ type: itemTypes[type], value: key }))),
  };
}

function createQueue<Value>(handle: CollectionHandle): SharedQueue<Value> {
  const parse = createParser<Value>();
  return {
    size: handle.size,
    clear: handle.clear,
    isPartial: handle.isPartial,
    push: async (item, options) => {
      const value = valueToText(item);
      await runUnlessAborted(readSignal('queue.push', options), async () => {
        const client = await handle.client();
        // This node chooses the item's key, not the owner. If a retried push reaches both sides of a network partition,
        // the two copies therefore merge into one item.
        await client.call(handle.id, { operation: 'set', key: client.createId(), value });
      });
    },
    take: async (given) => {
      const options = takeOptions.read('queue.take', given);
      const text = await (await handle.client()).take(handle.id, options);
      return text === '' ? undefined : parse(text);
    },
    changes$: handle.observe((changes) =>
      changes.map(({ type, value }) => ({ type: itemTypes[type], value: parse(value) })),
    ),
  };
}
