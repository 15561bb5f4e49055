import { types } from 'node:util';
import { isSystemService } from '../../cluster/access/system-names.js';
import type { ServerInterceptor } from '../../cluster/rpc/service-types.js';
import { ClusterError, readField } from '../../base/errors.js';
import { completeLogger, createLogger, type Logger, silentLogger } from '../../base/logger.js';
import { pickRandom, type Random } from '../../base/random.js';
import { every } from '../../base/time/every.js';
import { endsInTime, within } from '../../base/time/waiting.js';
import { adaptLogger } from '../../io/nodejs/choose-logger.js';
import type { NodeOptions } from '../../node/options/node-options.js';
import { Sandbox, type Sandboxed } from '../real-sandbox.js';
import { SimCluster } from '../sim-cluster.js';
import { ExternalSystems } from './external-systems.js';
import { allNodes, drawFault, type Fault, type FaultKind, type Plan, type Step } from './plan.js';
import { ProgramNodes } from './program-nodes.js';
import { checkProgramTest, clientName, type ProgramTest, type SimWorld } from './program-test.js';
import { calmMs, ProgramTime, type SimProcess } from './program-time.js';
import { errorToLine, findPlace, type StoryLine, valueToText } from './story.js';

/** How a plan is run. */
export interface RunSettings {
  readonly createTest: (world: SimWorld) => ProgramTest;
  readonly settleMs: number;
  readonly signal: AbortSignal | undefined;
  /** The run draws faults of these kinds, and adds them to its plan. */
  readonly drawn?: readonly FaultKind[];
  /** Records the story, which takes a stack trace for each timer and call. */
  readonly isTold?: boolean;
}

/** Why a run has failed. */
export interface Failure {
  /** Equal for two runs that fail in the same way. */
  readonly what: string;
  readonly error: unknown;
  /** No other plan would end differently. */
  readonly isFinal?: boolean;
}

/** How a run has ended. Its plan has the faults that it has drawn. */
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

const checkMs = 100;
/** The check `atEnd` has as long as `settle`, up to this. */
const checkEndMsMax = 600_000;
/** A setup may never end, such as one that waits to become the leader. */
const setupMsMax = 5000;
/** Faults are drawn until this long after the last step has begun. */
const faultsAfterMs = 10_000;
/** Of the faults that follow what the program does. Up to two more come at times that are drawn before. */
const aimedFaultsMax = 3;
/** Nodes have their periodic work at whole milliseconds. At such a time, a fault that was drawn late would have another place in the order than at a replay. */
const faultOffsetMs = 0.437;

/** One run of a program, with one plan. */
export class ProgramRun implements Sandboxed {
  readonly time: ProgramTime;
  readonly #plan: Plan;
  readonly #settings: RunSettings;
  readonly #cluster: SimCluster;
  readonly #sandbox = new Sandbox(this);
  readonly #random: Random;
  readonly #faults: Fault[] = [];
  readonly #story: StoryLine[] = [];
  readonly #openSteps = new Set<number>();
  readonly #stepErrors: unknown[] = [];
  readonly #externals: ExternalSystems;
  #test: ProgramTest = { nodes: {} };
  #nodes: ProgramNodes | undefined;
  #failure: Failure | undefined;
  #stepsDone = 0;
  /** The time at which the setups have ended. */
  #startMs: number | undefined;
  #aim = { left: 0, oneIn: 1, untilMs: 0 };
  #isCheckPlanned = false;
  #isEnded = false;

  constructor(plan: Plan, settings: RunSettings) {
    this.#plan = plan;
    this.#settings = settings;
    this.#cluster = new SimCluster(plan.seed, [clientName]);
    this.#cluster.objectSlots = 8;
    this.#random = this.#cluster.simulator.random.fork('faults');
    this.time = new ProgramTime(this.#cluster.simulator, (owner) => this.#onActivity(owner));
    this.#externals = new ExternalSystems(this.time, {
      findCaller: () => ({ owner: this.#sandbox.owner, place: this.findPlace() }),
      runAs: (owner, work) => this.#sandbox.runAs(owner, work),
      takesFault: (name, kind) => this.#nodes?.takeArmed(name, kind) !== undefined,
      tell: (describe) => this.#tell(describe),
      onActivity: (owner) => this.#onActivity(owner),
      onThrown: (system, error) => void this.#failsIfAssertion(system, error),
    });
  }

  get isOver(): boolean {
    return this.#isEnded || this.#failure !== undefined;
  }

  async run(): Promise<RunResult> {
    const { simulator } = this.#cluster;
    every(simulator, checkMs, () => {
      this.#checkAlways();
      this.time.skip();
    });
    simulator.afterTurn(() => {
      this.#play().then(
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
      // What the setups have done matters only if one of them fails.
      story: this.#story
        .filter(({ atMs }) => atMs >= startMs)
        .map((line) => Object.assign(line, { atMs: line.atMs - startMs })),
      stepsDone: this.#stepsDone,
      stepErrors: this.#stepErrors,
      fingerprint: simulator.fingerprint,
    };
  }

  step(): void {
    this.time.running = this.time.world;
    this.#cluster.simulator.step();
  }

  findPlace(): string | undefined {
    return this.#settings.isTold === true ? findPlace() : undefined;
  }

  onRealIo({ name }: SimProcess, what: string): void {
    const advice = 'A simulation cannot wait for it or repeat it: give the program a fake, by world.external';
    const place = findPlace();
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

  async #play(): Promise<void> {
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
    const lastMs = steps.reduce((most, { atMs }) => Math.max(most, atMs), 0);
    for (const step of steps) time.at(startMs + step.atMs, () => void this.#runStep(nodes, step));
    for (const fault of this.#plan.faults) this.#planFault(fault);
    this.#drawFaults(names, steps, lastMs);
    const leftMs = (): number =>
      Math.max(startMs + lastMs, nodes.busyUntilMs, ...this.#faults.map(({ atMs }) => startMs + atMs)) +
      this.#settings.settleMs -
      time.nowMs;
    // Work that a skip has passed over gets its time before the last check.
    while (leftMs() >= 1) await time.sleep(leftMs() >= calmMs + 1 ? leftMs() - calmMs : leftMs());
    this.#aim.left = 0;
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
      tell: (node, text, isFault = false) => this.#tell(() => ({ node, text, isFault })),
      fail: (name, what, error) => this.#fail(name, what, error),
    });
    this.#nodes = nodes;
    await Promise.all([clientName, ...names].map((name) => nodes.start(name)));
    await time.sleep(1000);
    for (const name of names) await endsInTime(time.world.clock, setupMsMax, nodes.setUp(name));
    // The other nodes learn of services and subscriptions. A whole second keeps the times of a replay when a change moves the end of a setup.
    await time.sleep(2000 - (time.nowMs % 1000));
    return nodes;
  }

  #optionsOf(name: string): NodeOptions {
    const { options = {}, nodes } = this.#test;
    const givenTo = (one: string): NodeOptions => (typeof options === 'function' ? options(one) : options);
    const given = givenTo(name);
    const isVoter = name === clientName && Object.keys(nodes).every((one) => givenTo(one).registry === undefined);
    return {
      ...((name !== clientName || given.copies !== undefined) && { data: '/data' }),
      ...(isVoter && { registry: true }),
      ...given,
      logger: this.#watchLog(name, given.logger),
      rpc: { ...given.rpc, serverInterceptors: [this.#watchCalls(name), ...(given.rpc?.serverInterceptors ?? [])] },
    };
  }

  #drawFaults(names: readonly string[], steps: readonly Step[], lastMs: number): void {
    const kinds = this.#settings.drawn ?? [];
    if (kinds.length === 0) return;
    const random = this.#random;
    for (let left = random.below(3); left > 0; left -= 1) {
      const fromMs = steps.length === 0 ? 0 : pickRandom(random, steps).atMs;
      const atMs = fromMs + random.below(pickRandom(random, [1, 10, 100, 1000, faultsAfterMs]));
      this.#planFault(drawFault(random, pickRandom(random, kinds), pickRandom(random, names), atMs));
    }
    const untilMs = lastMs + Math.min(faultsAfterMs, this.#settings.settleMs / 2);
    this.#aim = { left: aimedFaultsMax, oneIn: pickRandom(random, [5, 15, 50]), untilMs };
  }

  #planFault(fault: Fault): void {
    this.#faults.push(fault);
    this.time.at((this.#startMs ?? 0) + fault.atMs + faultOffsetMs, () => this.#nodes?.strike(fault));
  }

  /** The moments just after the program has done something are those in which a fault does most harm. */
  #onActivity(owner: Pick<SimProcess, 'name'>): void {
    const { name } = owner;
    this.time.stayAwake();
    if (!this.#isCheckPlanned && this.#test.always !== undefined) {
      this.#isCheckPlanned = true;
      this.#cluster.simulator.afterTurn(() => this.#checkAlways());
    }
    const [aim, random] = [this.#aim, this.#random];
    const nowMs = this.time.nowMs - (this.#startMs ?? 0);
    const isOfTest = owner === this.time.world;
    if (aim.left === 0 || nowMs > aim.untilMs || isOfTest || random.below(aim.oneIn) > 0) return;
    aim.left -= 1;
    const atMs = Math.ceil(nowMs) + random.below(pickRandom(random, [1, 20]));
    // What a step does may go to any node.
    const node = name === clientName ? pickRandom(random, Object.keys(this.#test.nodes)) : name;
    this.#planFault(drawFault(random, pickRandom(random, this.#settings.drawn ?? []), node, atMs));
  }

  async #runStep(nodes: ProgramNodes, { number }: Step): Promise<void> {
    const tell = (text: string, error?: unknown): void => {
      this.#tell(() => ({
        node: clientName,
        text: `step ${number} ${text}`,
        place: error === undefined ? undefined : findPlace(error),
      }));
      this.#onActivity({ name: clientName });
    };
    this.#openSteps.add(number);
    tell('begins');
    try {
      await nodes.runOn(clientName, () => this.#test.step?.(this.#cluster.node(clientName), number));
      this.#stepsDone += 1;
      tell('ends');
    } catch (error) {
      this.#stepErrors.push(error);
      if (this.#isExpected(error)) tell(`gives up: ${errorToLine(error)}`, error);
      else this.#fail(clientName, 'a step fails', error);
    }
    this.#openSteps.delete(number);
  }

  #checkAlways(): void {
    this.#isCheckPlanned = false;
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
    await within(this.time.world.clock, limitMs, check, () => new Error(`it has not ended within ${limitMs / 1000} s`))
      .then(assertNotFalse)
      .catch((error: unknown) => this.#fail('test', 'the check "atEnd" fails', error));
  }

  /** Tells of the calls that the program's services handle, and loses their answers. Data on a connection is never lost alone, so the node is partitioned. */
  #watchCalls(node: string): ServerInterceptor {
    return (input, { service, method, caller }, next) => {
      if (isSystemService(service)) return next(input);
      this.#tell(() => ({ node, text: `handles ${service}.${method}(${valueToText(input)})` }));
      this.#onActivity({ name: node });
      const answer = (): void => {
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
      if (types.isPromise(result)) result.then(answer, answer);
      else answer();
      return result;
    };
  }

  /** Handlers and external systems may throw. But an assertion in one of them, by `node:assert`, Chai, Vitest or Jest, is a check of the test. */
  #failsIfAssertion(node: string, error: unknown): boolean {
    const isAssertion =
      readField(error, 'name') === 'AssertionError' || readField(error, 'matcherResult') !== undefined;
    if (isAssertion) this.#fail(node, 'an assertion fails', error);
    return isAssertion;
  }

  /** The log of a node is the one place where the errors of all kinds of handlers arrive. */
  #watchLog(node: string, given: NodeOptions['logger']): Logger {
    const logger = completeLogger(adaptLogger(given || silentLogger), (error) =>
      this.#fail(node, 'the logger fails', error),
    );
    return createLogger((level, text, fields) => {
      logger[level](text, fields);
      if (level === 'error' || level === 'warn') this.time.stayAwake();
      if (fields['handlerStack'] === undefined) return;
      const isWrapped = readField(fields['error'], 'code') === 'handler-failed';
      const error = isWrapped ? readField(fields['error'], 'cause') : fields['error'];
      if (this.#failsIfAssertion(node, error)) return;
      this.#tell(() => ({ node, text: `a handler throws: ${errorToLine(error)}`, place: findPlace(error) }));
    });
  }

  #isExpected(error: unknown): boolean {
    return error instanceof ClusterError || this.#externals.hasThrown(error);
  }

  #tell(describe: () => Omit<StoryLine, 'atMs'>): void {
    if (this.#settings.isTold === true && !this.isOver) this.#story.push({ atMs: this.time.nowMs, ...describe() });
  }

  #fail(node: string, what: string, error: unknown, isFinal = false): void {
    if (this.#failure !== undefined) return;
    if (this.#settings.isTold === true) {
      this.#story.push({ atMs: this.time.nowMs, node, text: what, place: findPlace(error) });
    }
    this.#failure = { what, error, isFinal };
  }
}

function assertNotFalse(result: unknown): void {
  if (result === false) throw new Error('it returned false');
}
