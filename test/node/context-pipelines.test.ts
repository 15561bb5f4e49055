import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import * as fc from 'fast-check';
import * as rx from 'rxjs';
import { dateTimestampProvider } from 'rxjs/internal/scheduler/dateTimestampProvider';
import { intervalProvider } from 'rxjs/internal/scheduler/intervalProvider';
import type { Clock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { sleep } from '../../src/base/time/waiting.ts';
import { type BusEvent, call, channel, type ClusterNode, defineService, stream } from '../../src/index.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { fuzzRuns } from '../fuzz-runs.ts';

/** Its value names its user. */
type Item = Pick<BusEvent, 'value'>;
type Work = (item: Item) => Promise<Item>;
type Operator = rx.MonoTypeOperatorFunction<Item>;
type Steps = Readonly<Record<string, (work: Work) => Operator>>;

const tapping = (work: Work): Operator => rx.tap((item) => void work(item));
const queueEach = (work: Work) => rx.mergeMap((items: rx.Observable<Item>) => items.pipe(rx.concatMap(work)));

function afterShared(work: Work): (item: Item) => rx.Observable<Item> {
  const config = rx.timer(40).pipe(rx.shareReplay(1));
  return (item) => config.pipe(rx.mergeMap(() => work(item)));
}

/** These must keep the context. */
const directSteps: Steps = {
  tap: tapping,
  map: () => rx.map(({ value }) => ({ value })),
  filter: () => rx.filter((_item, index) => index !== 1),
  distinctUntilChanged: () => rx.distinctUntilKeyChanged('value'),
  take: () => rx.take(5),
  takeUntil: () => rx.takeUntil(rx.NEVER),
  mergeMap: (work) => rx.mergeMap((item) => work(item).then(work)),
  switchMap: (work) => rx.switchMap((item) => rx.from(work(item)).pipe(rx.finalize(() => void work(item)))),
  delay: () => rx.delay(7),
  share: () => rx.share(),
  retry: () => rx.retry(1),
  catchError: () => rx.catchError(() => rx.EMPTY),
};

const holdingSteps: Steps = {
  concatMap: (work) => rx.concatMap(work),
  concatAll: (work) =>
    rx.pipe(
      rx.map((item) => rx.defer(() => work(item))),
      rx.concatAll(),
    ),
  mergeMapOfTwo: (work) => rx.mergeMap(work, 2),
  mergeScan: (work) => rx.mergeScan<Item, Item>((_last, item) => work(item), { value: '' }, 1),
  scan: () =>
    rx.pipe(
      rx.scan((values: unknown[], { value }: Item) => [...values, value], []),
      rx.map(([value]) => ({ value })),
    ),
  mergeScanOfFirst: () =>
    rx.mergeScan<Item, Item>((first, item) => rx.of({ value: first.value ?? item.value }), { value: undefined }),
  switchScan: () =>
    rx.switchScan((first: Item, item: Item) => rx.of({ value: first.value ?? item.value }), { value: undefined }),
  scanInPlace: () =>
    rx.pipe(
      rx.map(({ value }) => ({ value })),
      rx.scan((first: Item, item: Item) => Object.assign(item, first)),
    ),
  workInScan: (work) => rx.scan((first: Item) => (void work(first), first)),
  exhaustMap: (work) => rx.exhaustMap(work),
  expand: (work) => rx.expand((item, index) => (index < 4 ? work(item) : rx.EMPTY), 2),
  debounceTime: () => rx.debounceTime(8),
  auditTime: () => rx.auditTime(8),
  sampleTime: () => rx.sampleTime(15),
  throttle: (work) => rx.throttle(work, { trailing: true }),
  observeOn: () => rx.observeOn(rx.asapScheduler),
  skipLast: () => rx.skipLast(1),
  takeLast: () => rx.pipe(rx.take(3), rx.takeLast(2)),
  pairwise: () =>
    rx.pipe(
      rx.pairwise(),
      rx.map(([first]) => first),
    ),
  bufferCount: () => rx.pipe(rx.bufferCount(2), rx.mergeAll()),
  bufferTime: () => rx.pipe(rx.bufferTime(15), rx.mergeAll()),
  groupBy: (work) =>
    rx.pipe(
      rx.groupBy(() => 0),
      queueEach(work),
    ),
  windowCount: (work) => rx.pipe(rx.windowCount(3), queueEach(work)),
  windowTime: (work) => rx.pipe(rx.windowTime(15), queueEach(work)),
  connect: (work) => rx.connect((items) => items.pipe(rx.skipLast(1), tapping(work))),
  replay: () => rx.pipe(rx.shareReplay({ refCount: true }), rx.take(2), rx.repeat(2)),
  merge: () => (items) => rx.merge(items, rx.NEVER),
  zipWith: () => (items) =>
    items.pipe(
      rx.skip(1),
      rx.zipWith(items),
      rx.map(([, earlier]) => earlier),
    ),
  withLatestFrom: () => (items) =>
    items.pipe(
      rx.withLatestFrom(items.pipe(rx.take(1))),
      rx.map(([, first]) => first),
    ),
  waitForNext: (work) => (items) =>
    items.pipe(
      rx.take(2),
      rx.mergeMap((item) =>
        items.pipe(
          rx.take(1),
          rx.mergeMap(() => work(item)),
        ),
      ),
    ),
  waitForShared: (work) => rx.mergeMap(afterShared(work)),
  ownOperator: () => (items) => new rx.Observable((subscriber) => items.subscribe((item) => subscriber.next(item))),
};

const desk = defineService('desk', {
  version: '1.0.0',
  methods: { note: call<unknown>(), feed: stream(), echo: channel() },
});
const users = ['ada', 'bob', 'eve'];
const userOf = (node: ClusterNode): string => node.context.current()?.meta['user'] ?? 'nobody';
const as = <T>(node: ClusterNode, user: string, work: () => T): T =>
  node.context.run({ meta: user === 'nobody' ? {} : { user } }, work);

/** Like real timers, these run in the context in which they were set. */
function simulateRxjsTime(clock: Clock): void {
  const running = new Set<unknown>();
  let count = 0;
  const repeat = async (id: number, run: () => void, periodMs: number): Promise<void> => {
    for (await sleep(clock, periodMs); running.has(id); await sleep(clock, periodMs)) run();
  };
  dateTimestampProvider.delegate = { now: () => Math.round(clock.now()) };
  intervalProvider.delegate = {
    setInterval: (run, periodMs = 0) => {
      running.add((count += 1));
      void repeat(count, run, periodMs);
      return count;
    },
    clearInterval: (id) => void running.delete(id),
  };
}

describe('the context in RxJS pipelines', () => {
  const store = new AsyncLocalStorage<string | undefined>();
  let cluster: SimCluster;
  let one: ClusterNode;
  let two: ClusterNode;
  let warnings: string[];
  let seen: { readonly kind: string; readonly value: unknown; readonly user: string }[];
  const note = (kind: string, value: unknown, node = one): void => void seen.push({ kind, value, user: userOf(node) });
  const listUsers = (): string[] => seen.splice(0).map(({ user }) => user);
  const callSlowly: Work = async (item) => {
    await Promise.all([two.rpc.client(desk).note(item.value), sleep(two.parts.clock, 10)]);
    return item;
  };

  beforeEach(async () => {
    [seen, warnings] = [[], []];
    cluster = new SimCluster(1, ['one', 'two']);
    one = await cluster.settle(cluster.start('one', { data: 'data', registry: true, context: true }));
    const logger = {
      ...silentLogger,
      warn: (text: string) => {
        if (text.includes('RxJS')) warnings.push(text);
      },
    };
    two = await cluster.settle(
      cluster.start('two', { logger, middleware: [({ meta }, next) => store.run(meta['user'], next)] }),
    );
    one.rpc.register(desk, {
      note: (value) => note('call', value),
      feed: () => one.bus.observe('/in').pipe(rx.map(({ value }) => value)),
      echo: (items) => items,
    });
    simulateRxjsTime(two.parts.clock);
    await cluster.pass(500);
  });

  afterEach(() => {
    dateTimestampProvider.delegate = undefined;
    intervalProvider.delegate = undefined;
    store.disable();
  });

  async function publish(
    subscription: rx.Subscription,
    events = users.map((user) => ({ user, isLocal: false, pauseMs: 0 })),
  ): Promise<void> {
    await cluster.pass(100);
    for (const { user, isLocal, pauseMs } of events) {
      const node = isLocal ? two : one;
      as(node, user, () => node.bus.publish('/in', user));
      if (pauseMs > 0) await cluster.pass(pauseMs);
    }
    await cluster.pass(200);
    subscription.unsubscribe();
    await cluster.pass(50);
  }

  /** Sends events through random chains of the steps. Their work reaches node one in all four ways, where `isRight` judges it. */
  async function checkChains(
    steps: Steps,
    runs: number,
    isRight: (user: string, own: unknown) => boolean,
  ): Promise<void> {
    one.bus.subscribe('/out', ({ value }) => note('event', value));
    (await cluster.settle(one.streams.define('log'))).consumer('all').handle(({ value }) => note('append', value));
    await cluster.settle(one.jobs.define('task', {}, ({ input }) => note('job', input)));
    const log = await cluster.settle(two.streams.open('log'));
    let [sentCount, seenCount] = [0, 0];
    const ways: readonly ((value: unknown) => unknown)[] = [
      (value) => two.rpc.client(desk).note(value),
      (value) => two.bus.publish('/out', value),
      (value) => log.append(value),
      (input) => two.jobs.start('task', { id: String(sentCount), input }),
    ];
    const work: Work = async (item) => {
      sentCount += 1;
      await Promise.all([ways[sentCount % ways.length]?.(item.value), sleep(two.parts.clock, 10)]);
      return item;
    };
    const event = fc.record({
      user: fc.constantFrom(...users, 'nobody'),
      isLocal: fc.boolean(),
      pauseMs: fc.constantFrom(0, 0, 4, 30),
    });
    const chains = fc.array(fc.constantFrom(...Object.keys(steps)), { minLength: 1, maxLength: 4 });
    const kinds = new Set<string>();
    const property = fc.property(chains, fc.array(event, { minLength: 3, maxLength: 6 }), async (names, events) => {
      let items: rx.Observable<Item> = two.bus.observe('/in');
      for (const name of names) items = items.pipe(steps[name]?.(work) ?? assert.fail(name));
      await publish(
        items.subscribe((item) => void work(item)),
        events,
      );
      await cluster.until(() => seenCount + seen.length === sentCount);
      seenCount = sentCount;
      for (const { kind } of seen) kinds.add(kind);
      assert.deepEqual(
        seen.splice(0).filter(({ user, value }) => !isRight(user, value)),
        [],
      );
    });
    // Each step also runs behind `map`, where no value is a known event.
    const burst = users.map((user) => ({ user, isLocal: false, pauseMs: 0 }));
    const examples = Object.keys(steps).map((name): [string[], typeof burst] => [['map', name], burst]);
    await fc.assert(property, { ...fuzzRuns(runs), examples });
    assert.equal(kinds.size, ways.length);
  }

  it('lasts for two steps in one callback, with the functions of a destructured node.context', async () => {
    const { keep, run, current } = two.context;
    const steps = keep(async (event: Item) => callSlowly(await callSlowly(event)));
    await publish(two.bus.observe('/in').pipe(rx.concatMap(steps)).subscribe());
    assert.deepEqual(listUsers(), ['ada', 'ada', 'bob', 'bob', 'eve', 'eve']);
    assert.equal(run({ meta: { user: 'ada' } }, current)?.meta['user'], 'ada');
  });

  it("gives no call, event, append or job another user's meta, behind any chain of operators", async () => {
    await checkChains({ ...directSteps, ...holdingSteps }, 150, (user, own) => user === own || user === 'nobody');
  });

  it('keeps the meta through operators that do not buffer, without a warning', async () => {
    await checkChains(directSteps, 40, (user, own) => user === own);
    assert.deepEqual(warnings, []);
  });

  it('does not change what any operator emits, or when it ends', async () => {
    const wait: Work = (item) => sleep(two.parts.clock, 10).then(() => item);
    for (const [name, step] of Object.entries({ ...directSteps, ...holdingSteps })) {
      const all = new rx.Subscription();
      const [watched, unwatched] = [two.bus.observe('/in'), rx.defer(() => two.bus.observe('/in'))].map((source) => {
        const log: unknown[] = [];
        const items = source.pipe(
          rx.take(3),
          step(wait),
          rx.finalize(() => log.push('finalized')),
        );
        all.add(items.subscribe({ next: ({ value }) => log.push(value), complete: () => log.push('complete') }));
        return log;
      });
      await publish(all);
      assert.deepEqual(watched, unwatched, name);
    }
    assert.deepEqual(
      two.bus.subscriptions().filter(({ patterns }) => patterns.includes('/in')),
      [],
    );
  });

  it('does not leak meta from an awaited event into the work for an event without meta', async () => {
    const events = two.bus.observe('/in');
    const waiting = events.pipe(
      rx.take(1),
      rx.mergeMap((first) => events.pipe(rx.mergeMap(() => callSlowly(first)))),
    );
    await publish(
      waiting.subscribe(),
      ['nobody', 'ada'].map((user) => ({ user, isLocal: true, pauseMs: 5 })),
    );
    assert.deepEqual(listUsers(), ['nobody']);
  });

  it('does not run the events that wait for one shared Observable as the first user', async () => {
    for (const project of [afterShared(callSlowly), two.context.keep(afterShared(callSlowly))]) {
      await publish(two.bus.observe('/in').pipe(rx.mergeMap(project)).subscribe());
      assert.deepEqual(listUsers(), ['ada', 'nobody', 'nobody']);
    }
  });

  it('warns once when work has lost its meta, and not for a pipeline that sends nothing', async () => {
    await publish(two.bus.observe('/in').pipe(rx.bufferCount(2)).subscribe());
    assert.equal(warnings.length, 0);
    await publish(two.bus.observe('/in').pipe(rx.concatMap(callSlowly)).subscribe());
    assert.deepEqual(listUsers(), ['ada', 'nobody', 'nobody']);
    assert.deepEqual(
      warnings.map((text) => text.includes('node.context.keep')),
      [true],
    );
  });

  it('restores the meta and the stores of a middleware with keep, also for work that starts lazily', async () => {
    const stores: unknown[] = [];
    const work: Work = (item) => (stores.push(store.getStore()), callSlowly(item));
    const operators: readonly Operator[] = [
      rx.concatMap(two.context.keep(work)),
      rx.concatMap(two.context.keep((item) => rx.timer(5).pipe(rx.mergeMap(() => work(item))))),
      rx.concatMap(
        two.context.keep(async function* (item) {
          yield await work(item);
        }),
      ),
    ];
    for (const operator of operators) {
      await publish(rx.merge(two.bus.observe('/in'), rx.NEVER).pipe(operator).subscribe());
      assert.deepEqual([listUsers(), stores.splice(0)], [users, users]);
    }
    assert.deepEqual(warnings, []);
  });

  it('does not leak the context of keep to downstream operators', async () => {
    const kept = rx
      .merge(two.bus.observe('/in'), rx.NEVER)
      .pipe(rx.mergeMap(two.context.keep((event) => rx.of(event))));
    await publish(kept.pipe(rx.concatMap(callSlowly)).subscribe());
    assert.deepEqual(listUsers(), ['nobody', 'nobody', 'nobody']);
  });

  it('refuses to keep the context of a value that only resembles an event', () => {
    const value = { topic: '/in', headers: { 'scalebus-context': '{"user":"ada"}' } };
    assert.throws(() => two.context.keep(String)(value), { code: 'invalid-value' });
  });

  it('keeps the meta for plain observers, forEach and each observer of share', async () => {
    const events = two.bus.observe('/in');
    const shared = events.pipe(rx.share());
    const read = (): void => note('read', undefined, two);
    const all = new rx.Subscription();
    for (const source of [events, shared, shared]) all.add(source.subscribe({ next: read }));
    await Promise.all([events.pipe(rx.take(3)).forEach(read), publish(all)]);
    assert.deepEqual(
      listUsers(),
      users.flatMap((user) => [user, user, user, user]),
    );
  });

  it('has no meta in a subscribed Subject, or for an earlier event that scan re-emits', async () => {
    const subject = new rx.Subject<Item>();
    subject.pipe(rx.concatMap(callSlowly)).subscribe();
    await publish(two.bus.observe('/in').subscribe(subject));
    assert.deepEqual(listUsers(), ['nobody', 'nobody', 'nobody']);
    await publish(
      two.bus
        .observe('/in')
        .pipe(rx.scan((first) => first))
        .subscribe((item) => void callSlowly(item)),
    );
    assert.deepEqual(listUsers(), ['nobody', 'nobody', 'nobody']);
  });

  it('reads the items of a call and the input of a channel in the context of their caller', async () => {
    for (const node of [one, two]) {
      const client = node.rpc.client(desk);
      const read = (): void => note('read', undefined, node);
      await publish(as(node, 'reader', () => rx.from(client.feed()).subscribe(read)));
      const input = (function* () {
        yield read();
      })();
      const echoed = as(node, 'reader', () => client.echo(input).drain(1, read));
      await as(node, 'other', () => cluster.settle(echoed));
      assert.deepEqual(listUsers(), Array<string>(5).fill('reader'));
    }
  });

  it('emits state changes in the context of the subscriber, whoever caused them', async () => {
    const map = one.shared.map('prices');
    const sources: Record<string, rx.Observable<unknown>> = {
      map: map.changes$,
      registry: one.registry.watch('/prices'),
      instances: one.rpc.instances$('late'),
      members: one.members$,
    };
    for (const [kind, source] of Object.entries(sources)) {
      as(one, 'reader', () => source.subscribe(() => note(kind, undefined)));
    }
    await cluster.pass(3000);
    seen = [];
    await as(one, 'other', async () => {
      one.rpc.register(defineService('late', { version: '1.0.0', methods: { run: call() } }), { run: () => undefined });
      await cluster.settle(Promise.all([map.set('a', 1), one.registry.put('/prices/a', '1')]));
      await cluster.settle(cluster.stop('two'));
      await cluster.until(() => new Set(seen.map(({ kind }) => kind)).size === 4);
    });
    assert.deepEqual(new Set(listUsers()), new Set(['reader']));
  });
});
