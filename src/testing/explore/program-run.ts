import { types } from 'node:util';
import { isSystemService } from '../../cluster/access/system-names.ts';
import type { ServerInterceptor } from '../../cluster/rpc/service-types.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { completeLogger, createLogger, type Logger, silentLogger } from '../../base/logger.ts';
import { pickRandom, type Random } from '../../base/random.ts';
import { every } from '../../base/time/every.ts';
import { endsInTime, within } from '../../base/time/waiting.ts';
import { adaptLogger } from '../../io/nodejs/choose-logger.ts';
import type { NodeOptions } from '../../node/options/node-options.ts';
import { Sandbox, type Sandboxed } from '../real-sandbox.ts';
import { SimCluster } from '../sim-cluster.ts';
import { ExternalSystems } from './external-systems.ts';
import { allNodes, drawFault, type Fault, type FaultKind, type Plan, type Step } from './plan.ts';
import { ProgramNodes } from './program-nodes.ts';
import { checkProgramTest, clientName, type ProgramTest, type SimWorld } from './program-test.ts';
import { idleDelayMs, ProgramTime, type SimProcess } from './program-time.ts';
import { errorToLine, findSourceLine, type StoryLine, formatValue } from './story.ts';

export interface RunSettings {
  readonly createTest: (world: SimWorld) => ProgramTest;
  /** The time between the last step or fault and the final check. */
  readonly settleMs: number;
  readonly signal: AbortSignal | undefined;
  /** The kinds of faults that the run draws at random and adds to its plan. */
  readonly faultKindsToDraw?: readonly FaultKind[];
  /**
   * Records the story, which is the timeline that a failure prints. This is costly, because it takes a stack trace for
   * each timer and call.
   */
  readonly recordsStory?: boolean;
}

/** Why a run has failed. */
export interface Failure {
  /** The kind of failure. It is equal for two runs that fail in the same way. */
  readonly what: string;
  readonly error: unknown;
  /** True if the failure does not depend on the plan, so that shrinking is skipped. */
  readonly isIndependentOfPlan?: boolean;
}

/** The result of a run. Its plan includes the faults that were drawn during the run. */
export interface RunResult {
  readonly plan: Plan;
  /** The nodes of the program. */
  readonly names: readonly string[];
  readonly failure: Failure | undefined;
  readonly story: readonly StoryLine[];
  readonly stepsDone: number;
  readonly stepErrors: readonly unknown[];
  readonly fingerprint: number;
}

const invariantCheckMs = 100;
/** The final check `atEnd` may take `settleMs`, but no longer than this. */
const checkEndMsMax = 600_000;
/** How long the run waits for each setup. A setup may never end, for example if it waits to become the leader. */
const setupMsMax = 5000;
/** Faults are drawn until this long after the last step has begun. */
const faultsAfterMs = 10_000;
/**
 * Maximum number of faults that are aimed at moments of program activity. Up to two more are planned in advance, at
 * random times.
 */
const aimedFaultsMax = 3;
/**
 * Every fault is injected this long after its planned time, which is a whole millisecond. Nodes do their periodic work
 * at whole milliseconds too, and simultaneous timers fire in the order in which they were set. A replay sets the timer
 * of a fault earlier than the run that drew it, so without the offset the two runs could differ.
 */
const faultOffsetMs = 0.437;

/**
 * One run of a user's program on a simulated cluster. `exploreFaults` creates one for each seed, and for each attempt
 * to shrink a failing plan. The plan says when each step of the test's workload is called and which faults hit which
 * nodes. The test supplies a setup function for each node, an invariant `always`, and a final check `atEnd`. The steps
 * and the final check run on an additional node, the _client_, which no fault hits.
 *
 * A run starts the nodes and their setups, executes the steps and faults of the plan, waits `settleMs` after the last
 * of them, and then checks `atEnd`. After the setups, `always` is checked on each activity of the program and every
 * `invariantCheckMs`. The first failure ends the run.
 *
 * A run can also draw faults at random, some in advance and some just after the program has done something (aimed
 * faults). All faults are collected in `#faults`, so that the resulting plan reproduces the run without drawing.
 */
export class ProgramRun implements Sandboxed {
  readonly time: ProgramTime;
  readonly #plan: Plan;
  readonly #settings: RunSettings;
  readonly #cluster: SimCluster;
  /** Redirects the program's timers, clocks and random numbers to the simulation, and detects real I/O. */
  readonly #sandbox = new Sandbox(this);
  readonly #random: Random;
  /** All faults scheduled so far, both from the plan and drawn. */
  readonly #faults: Fault[] = [];
  readonly #story: StoryLine[] = [];
  /** Numbers of the steps that have begun and not ended. */
  readonly #openSteps = new Set<number>();
  readonly #stepErrors: unknown[] = [];
  readonly #externals: ExternalSystems;
  #test: ProgramTest = { nodes: {} };
  #nodes: ProgramNodes | undefined;
  #failure: Failure | undefined;
  #stepsDone = 0;
  /** The time at which the setups ended, from which the plan's times count. Undefined until then. */
  #startMs: number | undefined;
  /**
   * Controls the aimed faults: each activity until `untilMs` triggers one with a chance of 1 in `oneIn`, while any are
   * `left`.
   */
  #aimedFaults = { left: 0, oneIn: 1, untilMs: 0 };
  /** True while a check of `always` is scheduled for the end of the turn. */
  #isCheckScheduled = false;
  #isEnded = false;

  constructor(plan: Plan, settings: RunSettings) {
    this.#plan = plan;
    this.#settings = settings;
    this.#cluster = new SimCluster(plan.seed, [clientName]);
    this.#cluster.objectSlots = 8;
    this.#random = this.#cluster.simulator.random.fork('faults');
    this.time = new ProgramTime(this.#cluster.simulator, (owner) => this.#onActivity(owner));
    this.#externals = new ExternalSystems(this.time, {
      findCaller: () => ({ owner: this.#sandbox.owner, sourceLine: this.findSourceLine() }),
      runAs: (owner, work) => this.#sandbox.runAs(owner, work),
      consumeArmedFault: (name, kind) => this.#nodes?.takeArmed(name, kind) !== undefined,
      record: (describe) => this.#record(describe),
      onActivity: (owner) => this.#onActivity(owner),
      onThrown: (system, error) => void this.#failsIfAssertion(system, error),
    });
  }

  get isOver(): boolean {
    return this.#isEnded || this.#failure !== undefined;
  }

  async run(): Promise<RunResult> {
    const { simulator } = this.#cluster;
    every(simulator, invariantCheckMs, () => {
      this.#checkAlways();
      this.time.skipIdleTime();
    });
    simulator.afterTurn(() => {
      this.#execute().then(
        () => (this.#isEnded = true),
        (error: unknown) => this.#fail('test', 'the test cannot start', error, true),
      );
    });
    await this.#sandbox.finish(this.#settings.signal).finally(() => this.#nodes?.endAll());
    const startMs = this.#startMs ?? 0;
    const steps = this.#test.step === undefined ? [] : this.#plan.steps;
    return {
      plan: { ...this.#plan, steps, faults: this.#faults },
      names: Object.keys(this.#test.nodes),
      failure: this.#failure,
      // Omit the lines of the setups, unless the run failed before they ended.
      story: this.#story
        .filter(({ atMs }) => atMs >= startMs)
        .map((line) => Object.assign(line, { atMs: line.atMs - startMs })),
      stepsDone: this.#stepsDone,
      stepErrors: this.#stepErrors,
      fingerprint: simulator.fingerprint,
    };
  }

  /** Runs the next event of the simulator, for the sandbox. This is not a step of the workload. */
  runNextEvent(): void {
    this.time.running = this.time.testProcess;
    this.#cluster.simulator.step();
  }

  findSourceLine(): string | undefined {
    return this.#settings.recordsStory === true ? findSourceLine() : undefined;
  }

  onRealIo({ name }: SimProcess, what: string): void {
    const advice = 'A simulation cannot wait for it or repeat it: give the program a fake, by world.external';
    const place = findSourceLine();
    this.#fail(
      name,
      'real I/O',
      new Error(`${name} uses ${what}${place === undefined ? '' : ` at ${place}`}. ${advice}`),
      true,
    );
  }

  onUncaught({ name }: SimProcess, error: unknown): void {
    this.#fail(name, 'nothing handles an error, which would end the process', error);
  }

  async #execute(): Promise<void> {
    const { time } = this;
    const test = checkProgramTest(
      this.#settings.createTest({ external: (name, system) => this.#externals.wrap(name, system) }),
    );
    const names = Object.keys(test.nodes);
    const unknown = this.#plan.faults.find(({ node }) => node !== allNodes && !names.includes(node));
    if (unknown !== undefined) {
      throw new ClusterError('invalid-options', `replay names ${unknown.node}, which is not in nodes`);
    }
    this.#test = test;
    const nodes = await this.#startNodes(names);
    const startMs = time.nowMs;
    this.#startMs = startMs;
    const steps = test.step === undefined ? [] : this.#plan.steps;
    const lastStepMs = steps.reduce((max, { atMs }) => Math.max(max, atMs), 0);
    for (const step of steps) time.at(startMs + step.atMs, () => void this.#runStep(nodes, step));
    for (const fault of this.#plan.faults) this.#planFault(fault);
    this.#drawFaults(names, steps, lastStepMs);
    const leftMs = (): number =>
      Math.max(startMs + lastStepMs, nodes.busyUntilMs, ...this.#faults.map(({ atMs }) => startMs + atMs)) +
      this.#settings.settleMs -
      time.nowMs;
    // `ProgramTime` skips idle time. The last `idleDelayMs` are a separate sleep that is never skipped, so that work
    // that became due during a skip can run before the final check.
    while (leftMs() >= 1) await time.sleep(leftMs() >= idleDelayMs + 1 ? leftMs() - idleDelayMs : leftMs());
    this.#aimedFaults.left = 0;
    nodes.disarm();
    await this.#checkEnd(nodes);
  }

  async #startNodes(names: readonly string[]): Promise<ProgramNodes> {
    const { time } = this;
    const nodes = new ProgramNodes(this.#cluster, time, names, {
      optionsOf: (name) => this.#optionsOf(name),
      setUp: (node) => this.#test.nodes[node.name]?.(node),
      isExpected: (error) => this.#faults.length > 0 && this.#isExpected(error),
      onEnd: (process) => this.#externals.onEnd(process),
      record: (node, text, isFault = false) => this.#record(() => ({ node, text, isFault })),
      fail: (name, what, error) => this.#fail(name, what, error),
    });
    this.#nodes = nodes;
    await Promise.all([clientName, ...names].map((name) => nodes.start(name)));
    await time.sleep(1000);
    for (const name of names) await endsInTime(time.testProcess.clock, setupMsMax, nodes.setUp(name));
    // Let the other nodes learn of services and subscriptions. Ending on a whole second keeps the times of a replay
    // valid if a code change shifts the end of a setup.
    await time.sleep(2000 - (time.nowMs % 1000));
    return nodes;
  }

  #optionsOf(name: string): NodeOptions {
    const { options = {}, nodes } = this.#test;
    const userOptionsOf = (one: string): NodeOptions => (typeof options === 'function' ? options(one) : options);
    const userOptions = userOptionsOf(name);
    // Unless the test configures a registry, the client hosts it, because no fault hits the client. It stands in for
    // three voters if the program has as many nodes. It needs a data directory only if it holds replicas (`copies`).
    const names = Object.keys(nodes);
    const hasRegistry = names.some((one) => userOptionsOf(one).registry !== undefined);
    const isClient = name === clientName;
    return {
      ...((!isClient || userOptions.copies !== undefined) && { data: '/data' }),
      ...(!hasRegistry && isClient && { registry: true }),
      ...(!hasRegistry && !isClient && names.length >= 3 && { copies: 3 }),
      ...userOptions,
      logger: this.#createWatchingLogger(name, userOptions.logger),
      rpc: {
        ...userOptions.rpc,
        serverInterceptors: [this.#createCallInterceptor(name), ...(userOptions.rpc?.serverInterceptors ?? [])],
      },
    };
  }

  /** Plans up to two faults shortly after random steps, and enables the aimed faults. */
  #drawFaults(names: readonly string[], steps: readonly Step[], lastStepMs: number): void {
    const kinds = this.#settings.faultKindsToDraw ?? [];
    if (kinds.length === 0) return;
    const random = this.#random;
    for (let left = random.below(3); left > 0; left -= 1) {
      const fromMs = steps.length === 0 ? 0 : pickRandom(random, steps).atMs;
      const atMs = fromMs + random.below(pickRandom(random, [1, 10, 100, 1000, faultsAfterMs]));
      this.#planFault(drawFault(random, pickRandom(random, kinds), pickRandom(random, names), atMs));
    }
    const untilMs = lastStepMs + Math.min(faultsAfterMs, this.#settings.settleMs / 2);
    this.#aimedFaults = { left: aimedFaultsMax, oneIn: pickRandom(random, [5, 15, 50]), untilMs };
  }

  #planFault(fault: Fault): void {
    this.#faults.push(fault);
    this.time.at((this.#startMs ?? 0) + fault.atMs + faultOffsetMs, () => this.#nodes?.inject(fault));
  }

  /**
   * Called whenever the program does something. Schedules a check of `always`, and sometimes a fault, because faults do
   * the most harm just after such activity.
   */
  #onActivity(owner: Pick<SimProcess, 'name'>): void {
    const { name } = owner;
    this.time.postponeSkip();
    if (!this.#isCheckScheduled && this.#test.always !== undefined) {
      this.#isCheckScheduled = true;
      this.#cluster.simulator.afterTurn(() => this.#checkAlways());
    }
    const [aim, random] = [this.#aimedFaults, this.#random];
    const nowMs = this.time.nowMs - (this.#startMs ?? 0);
    // `testProcess` is the pseudo-process of the test itself, whose activity triggers no fault.
    const isOfTest = owner === this.time.testProcess;
    if (aim.left === 0 || nowMs > aim.untilMs || isOfTest || random.below(aim.oneIn) > 0) return;
    aim.left -= 1;
    const atMs = Math.ceil(nowMs) + random.below(pickRandom(random, [1, 20]));
    // The client is never faulted. The work of a step may go to any node, so pick one at random.
    const node = name === clientName ? pickRandom(random, Object.keys(this.#test.nodes)) : name;
    this.#planFault(drawFault(random, pickRandom(random, this.#settings.faultKindsToDraw ?? []), node, atMs));
  }

  async #runStep(nodes: ProgramNodes, { number }: Step): Promise<void> {
    const record = (text: string, error?: unknown): void => {
      this.#record(() => ({
        node: clientName,
        text: `step ${number} ${text}`,
        place: error === undefined ? undefined : findSourceLine(error),
      }));
      this.#onActivity({ name: clientName });
    };
    this.#openSteps.add(number);
    record('begins');
    try {
      await nodes.runOn(clientName, () => this.#test.step?.(this.#cluster.node(clientName), number));
      this.#stepsDone += 1;
      record('ends');
    } catch (error) {
      this.#stepErrors.push(error);
      if (this.#isExpected(error)) record(`gives up: ${errorToLine(error)}`, error);
      else this.#fail(clientName, 'a step fails', error);
    }
    this.#openSteps.delete(number);
  }

  #checkAlways(): void {
    this.#isCheckScheduled = false;
    if (this.#startMs === undefined) return;
    try {
      const result = this.#test.always?.();
      if (readField(result, 'then') !== undefined) throw new Error('it returned a promise, but only atEnd can wait');
      assertNotFalse(result);
    } catch (error) {
      this.#fail('test', 'the check "always" fails', error);
    }
  }

  async #checkEnd(nodes: ProgramNodes): Promise<void> {
    const [open] = this.#openSteps;
    if (open !== undefined) {
      this.#fail(clientName, 'a step hangs', new Error(`step ${open} has not ended in the time of settle`));
    }
    const check = nodes.runOn(clientName, () => this.#test.atEnd?.(this.#cluster.node(clientName)));
    const limitMs = Math.min(this.#settings.settleMs, checkEndMsMax);
    await within(
      this.time.testProcess.clock,
      limitMs,
      check,
      () => new Error(`it has not ended within ${limitMs / 1000} s`),
    )
      .then(assertNotFalse)
      .catch((error: unknown) => this.#fail('test', 'the check "atEnd" fails', error));
  }

  /**
   * Returns an interceptor that records the calls to the program's services. It also injects the fault `lose`, by which
   * the response to a completed call does not reach the caller. A TCP connection cannot lose a single response, so the
   * node is partitioned just before it responds.
   */
  #createCallInterceptor(node: string): ServerInterceptor {
    return (input, { service, method, caller }, next) => {
      if (isSystemService(service)) return next(input);
      this.#record(() => ({ node, text: `handles ${service}.${method}(${formatValue(input)})` }));
      this.#onActivity({ name: node });
      const onResponse = (): void => {
        const fault = caller === node ? undefined : this.#nodes?.takeArmed(node, 'lose');
        if (fault !== undefined) {
          this.#nodes?.cut(
            node,
            `answers ${service}.${method}, but the answer is held up: it is partitioned`,
            fault.forMs,
          );
        }
      };
      const result = next(input);
      if (types.isPromise(result)) result.then(onResponse, onResponse);
      else onResponse();
      return result;
    };
  }

  /**
   * Fails the run and returns true if the error is from an assertion (`node:assert`, Chai, Vitest or Jest). Handlers
   * and external systems may throw other errors.
   */
  #failsIfAssertion(node: string, error: unknown): boolean {
    const isAssertion =
      readField(error, 'name') === 'AssertionError' || readField(error, 'matcherResult') !== undefined;
    if (isAssertion) this.#fail(node, 'an assertion fails', error);
    return isAssertion;
  }

  /**
   * Returns a logger that watches for handler errors. The log is the only place that the errors of all kinds of
   * handlers reach.
   */
  #createWatchingLogger(node: string, userLogger: NodeOptions['logger']): Logger {
    const logger = completeLogger(adaptLogger(userLogger || silentLogger), (error) =>
      this.#fail(node, 'the logger fails', error),
    );
    return createLogger((level, text, fields) => {
      logger[level](text, fields);
      if (level === 'error' || level === 'warn') this.time.postponeSkip();
      // Only the log entries about a failed handler have this field.
      if (fields['handlerStack'] === undefined) return;
      const isWrapped = readField(fields['error'], 'code') === 'handler-failed';
      const error = isWrapped ? readField(fields['error'], 'cause') : fields['error'];
      if (this.#failsIfAssertion(node, error)) return;
      this.#record(() => ({ node, text: `a handler throws: ${errorToLine(error)}`, place: findSourceLine(error) }));
    });
  }

  #isExpected(error: unknown): boolean {
    return error instanceof ClusterError || this.#externals.hasThrown(error);
  }

  #record(describe: () => Omit<StoryLine, 'atMs'>): void {
    if (this.#settings.recordsStory === true && !this.isOver) {
      this.#story.push({ atMs: this.time.nowMs, ...describe() });
    }
  }

  #fail(node: string, what: string, error: unknown, isFinal = false): void {
    if (this.#failure !== undefined) return;
    if (this.#settings.recordsStory === true) {
      this.#story.push({ atMs: this.time.nowMs, node, text: what, place: findSourceLine(error) });
    }
    this.#failure = { what, error, isIndependentOfPlan: isFinal };
  }
}

function assertNotFalse(result: unknown): void {
  if (result === false) throw new Error('it returned false');
}
