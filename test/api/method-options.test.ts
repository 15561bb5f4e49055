/**
 * All public methods treat their options alike. The list of methods comes from the types of the package's entries, so a
 * new method fails here until `method-calls.ts` has its row.
 */
import assert from 'node:assert/strict';
import { firstValueFrom, isObservable } from 'rxjs';
import { type ApiMethod, listApiMethods } from '../../scripts/api-methods.ts';
import { errorText, readField } from '../../src/base/errors.ts';
import { SimCluster } from '../../src/testing/index.ts';
import { type Call, createClientCalls, createNodeCalls, plainCalls, refusedCalls } from './method-calls.ts';

/** Methods whose objects are data and not options, which a program implements, or which drive the simulator itself. */
const otherMethods =
  /^(?:ClusterError|mayHaveRun|check[A-Z]\w+|Devices\.authenticate|MemoryRegistry\.\w+|(?:BusForwarding|Connections|Datagrams|DeviceLogin|DeviceProtocol|DeviceSignal|HostState|RecordCursor|RecordWriter|RegistryBackend|RegistryProvider|RuleNode|RuleStep|SimHost|SimNetwork|Simulator|TlsSteps)(?:\.\w+)?)$/;
/** Methods that only hand their options to another one, which has a row. Their types are still checked. */
const forwardingMethods =
  /^(?:Subscribe|Respond|Serve|ScalebusModule\.for(?:Root|Client)|EventDefinition\.(?:consumer|read|subscribe)|DeviceListener\.update|BusApi\.staysLocal|SimCluster(?:\.node)?)$/;

/** NestJS decides when its transports close. */
const closedByOthers = new Set(['ScalebusClient', 'ScalebusServer']);
/** These look as if they waited, but `timeout` is a setting for later calls, or the options are not in their types. */
const withoutSignal =
  /^(?:createClient|RpcManager\.client|RsocketServer\.client|ScalebusClient|ScalebusModule\.forClient|EventDefinition\.(?:consumer|read)|ProductDevices\.commandAll)$/;
const longLived = /\.(?:subscribe|observe|respond|tap|handle|watch|work|lock|elect|ready|when[A-Z]\w*|wait)$/;
/** The name of a thing, and other names that are only allowed beside it. */
const synonyms = { concurrency: /^(?:concurrencyMax|parallel)$/, timeout: /^deadline/, signal: /^(?:abort|cancel)/ };

const hourMs = 3_600_000;

describe('the public methods', () => {
  const stack = new AsyncDisposableStack();
  let methods: readonly ApiMethod[];
  let cluster: SimCluster;
  let nodeCalls: Record<string, Call>;
  let calls: Record<string, Call>;

  before(async () => {
    methods = listApiMethods().filter(({ name }) => !otherMethods.test(name));
    cluster = new SimCluster(1, ['a']);
    await cluster.startAll({ data: 'data', history: true, context: true });
    nodeCalls = await cluster.settle(createNodeCalls(cluster.node('a')));
    calls = { ...plainCalls, ...refusedCalls, ...nodeCalls, ...(await createClientCalls(stack)) };
  });

  after(() => stack.disposeAsync());

  /** Calls a method, and ends what it returns. An operation that still waits after a second has the outcome `waits`. */
  async function attempt(name: string, options: object): Promise<Outcome> {
    let outcome: Outcome = { kind: 'waits', text: '' };
    const ended = consume(() => calls[name]?.(options as never)).then(
      (isDisposable) => (outcome = { kind: isDisposable ? 'disposed' : 'done', text: '' }),
      (error: unknown) => (outcome = toOutcome(error)),
    );
    if (name in nodeCalls) await cluster.simulator.runUntil(() => outcome.kind !== 'waits', 1000);
    else await ended;
    return outcome;
  }

  /** Returns why a method does not take an option, if it does not. */
  async function findRefusal(name: string, option: string, value: unknown): Promise<string | undefined> {
    const isRefused = name in refusedCalls;
    const { kind, text } = await attempt(name, { [option]: value, ...(isRefused && { unheardOf: 1 }) });
    if (isRefused) return text.includes(`option ${option}:`) ? text : undefined;
    return kind === 'refused' ? text : undefined;
  }

  /** Asserts that `find` returns no problem for any method, and lists all that it does return. */
  async function checkEach(find: (method: ApiMethod) => AsyncIterable<string> | Iterable<string>): Promise<void> {
    const problems: string[] = [];
    for (const method of methods) {
      for await (const problem of find(method)) problems.push(`${method.name}: ${problem.slice(0, 200)}`);
    }
    assert.equal(problems.length, 0, problems.join('\n'));
  }

  it('each have a row, if they take options or return a handle', () => {
    const needed = methods.filter(({ options, returnsHandle }) => options.length > 0 || returnsHandle);
    const names = needed.map(({ name }) => name).filter((name) => !forwardingMethods.test(name));
    const [rows, listed] = [new Set(Object.keys(calls)), new Set(names)];
    assert.deepEqual(
      { missing: [...listed.difference(rows)], gone: [...rows.difference(listed)] },
      { missing: [], gone: [] },
    );
  });

  it('refuse an unknown option, and suggest the right one', () =>
    checkEach(async function* ({ name, options }) {
      if (options.length === 0 || !(name in calls)) return;
      // A row may not reach all options, such as those of another transport, so one suggestion is enough.
      let problem = '';
      for (const option of options.toReversed()) {
        const { kind, text } = await attempt(name, { [`${option.name}x`]: 1 });
        if (kind === 'refused' && text.includes(`did you mean ${option.name}?`)) return;
        problem = `${option.name}x: ${kind} ${text}`;
      }
      yield problem;
    }));

  it('have types in which each number of milliseconds is also a duration or a time', () =>
    checkEach(function* ({ options, positionals }) {
      for (const { name } of options.filter((one) => /Ms(?:Max)?$/.test(one.name))) {
        const other = options.find((one) => one.name === name.replace(/Ms(?=(?:Max)?$)/, ''));
        if (other?.takesDuration !== true && other?.takesInstant !== true) yield `${name} takes only a number`;
      }
      for (const { name } of positionals) if (name.endsWith('Ms')) yield `the argument ${name} takes only a number`;
      for (const { name, takesDate, takesInstant } of [...options, ...positionals]) {
        if (takesDate && !takesInstant) yield `${name} takes a Date, but no Temporal.Instant`;
      }
    }));

  it('take each duration as a string, a Temporal.Duration and milliseconds, but not in months', () =>
    checkEach(async function* ({ name, options }) {
      if (!(name in calls)) return;
      for (const { name: option } of options.filter(({ takesDuration }) => takesDuration)) {
        // The ranges differ, so find a length that this option allows.
        let seconds = 0;
        for (const candidate of [30, 1, 86_400]) {
          if (seconds === 0 && (await findRefusal(name, option, `${candidate}s`)) === undefined) seconds = candidate;
        }
        const inMs = options.find((one) => one.name !== option && one.name.replace('Ms', '') === option)?.name;
        const refusal =
          (await findRefusal(name, option, seconds === 0 ? '30s' : Temporal.Duration.from({ seconds }))) ??
          (inMs && (await findRefusal(name, inMs, seconds * 1000)));
        if (refusal !== undefined) yield `${option}: ${refusal}`;
        if ((await findRefusal(name, option, Temporal.Duration.from('P1M'))) === undefined) {
          yield `${option} takes a month`;
        }
      }
    }));

  it('take each time as a Date, a Temporal value, an ISO string and milliseconds', () =>
    checkEach(async function* ({ name, options }) {
      if (!(name in calls)) return;
      const ms = Math.floor(cluster.simulator.wallMs()) + hourMs;
      const instant = Temporal.Instant.fromEpochMilliseconds(ms);
      const zoned = instant.toZonedDateTimeISO('Asia/Tokyo');
      for (const { name: option } of options.filter(({ takesInstant }) => takesInstant)) {
        for (const value of [ms, new Date(ms), instant, zoned, instant.toString({ timeZone: '+01:00' })]) {
          const refusal = await findRefusal(name, option, value);
          if (refusal !== undefined) yield `${option} as ${value.constructor.name}: ${refusal}`;
        }
      }
    }));

  it('take a signal if they wait or live long, and end when it is aborted', () =>
    checkEach(async function* ({ name, options, returnsItems }) {
      const has = (option: string): boolean => options.some((one) => one.name === option);
      const waits = returnsItems || longLived.test(name) || has('timeout') || has('waitMs');
      if (waits && !has('signal') && !withoutSignal.test(name) && name in calls) yield 'it takes no signal';
      if (!has('signal') || !(name in calls) || name in refusedCalls) return;
      const { kind, text } = await attempt(name, { signal: AbortSignal.abort() });
      if (kind === 'waits' || kind === 'refused') yield `with an aborted signal: ${kind} ${text}`;
    }));

  it('change no shared data and start no run if their signal is already aborted', async () => {
    const { shared, jobs } = cluster.node('a');
    const [map, queue, counter] = [shared.map('aborted'), shared.queue('aborted'), shared.counter('aborted')];
    const aborted = { signal: AbortSignal.abort() };
    await cluster.settle(map.set('kept', 1));
    for (const change of [
      () => map.set('new', 1, aborted),
      () => map.delete('kept', aborted),
      () => map.clear(aborted),
      () => queue.push(1, aborted),
      () => counter.add(1, aborted),
      () => jobs.start('aborted', { id: 'a', ...aborted }),
      () => jobs.add('aborted', aborted),
      () => jobs.startMany('aborted', [{ id: 'b' }], aborted),
      () => jobs.cancelAll('walk', { state: 'delayed', ...aborted }),
    ]) {
      await cluster.settle(assert.rejects(change, { code: 'cancelled', ran: false }));
    }
    const state = await cluster.settle(Promise.all([map.entries(), queue.size(), counter.get(), jobs.list('aborted')]));
    assert.deepEqual(state, [new Map([['kept', 1]]), 0, 0, { runs: [] }]);
  });

  it('have one name for one thing', () =>
    checkEach(function* ({ options }) {
      const names = options.map(({ name }) => name);
      for (const [name, others] of Object.entries(synonyms)) {
        if (!names.includes(name)) yield* names.filter((one) => others.test(one)).map((one) => `call ${one} ${name}`);
      }
    }));

  it('return handles that work with await using', () =>
    checkEach(async function* ({ name, returnsHandle, returnsDisposable }) {
      if (!returnsHandle || closedByOthers.has(name)) return;
      if (!returnsDisposable) yield 'its type is not disposable';
      if (!(name in calls) || name in refusedCalls) return;
      const { kind, text } = await attempt(name, {});
      if (kind !== 'disposed') yield `${kind} ${text}`;
    }));
});

/** `failed` is any error other than one about the options, such as `not-found`. */
interface Outcome {
  readonly kind: 'waits' | 'done' | 'disposed' | 'refused' | 'failed';
  readonly text: string;
}

function toOutcome(error: unknown): Outcome {
  const text = errorText(error);
  const isRefusal =
    readField(error, 'code') === undefined ||
    /invalid-(?:options|value)/.test(`${String(readField(error, 'code'))} ${text}`);
  return { kind: isRefusal ? 'refused' : 'failed', text };
}

/** Starts a lazy result, since it may only then read its options. Resolves with whether the result was disposable. */
async function consume(call: () => unknown): Promise<boolean> {
  const result: unknown = await call();
  if (isObservable(result) && !(Symbol.dispose in result)) await firstValueFrom(result, { defaultValue: undefined });
  if (Symbol.asyncIterator in Object(result)) {
    const items = (result as AsyncIterable<unknown>)[Symbol.asyncIterator]();
    await items.next();
    await items.return?.();
  }
  if (!(Symbol.asyncDispose in Object(result) || Symbol.dispose in Object(result))) return false;
  await using _ = result as AsyncDisposable;
  return true;
}
