import { withYaml } from '../../../config/yaml.ts';
import { finishWithPauses, type Sliced } from '../../../base/time/slices.ts';
import { createYield } from '../../../base/time/turns.ts';
import { Observable } from 'rxjs/internal/Observable';
import { must } from '../../../base/assert.ts';
import { ClusterError } from '../../../base/errors.ts';
import { Listeners, type Unlisten } from '../../../base/listeners.ts';
import { toJson } from '../../../base/plain-json.ts';
import { describeFlow } from '../check/describe-flow.ts';
import type { RuleExtensions } from '../api.ts';
import type { RuleLanguage } from '../rule-compiler.ts';
import type { CompiledRule } from '../rule-reader.ts';
import type { RuleRunner } from '../rule-runner.ts';
import type { RuleActivity, RuleFlow } from '../rule-view.ts';
import type { RuleHost, RuleTable } from '../state/rule-host.ts';
import { builtInSteps } from '../steps/built-in-steps.ts';
import type { BusSubscription } from '../../../cluster/bus/api.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { toLoggable } from '../../../io/nodejs/json-logger.ts';
import { productsOf } from '../../devices/api/node-products.ts';
import { actionServicesOf } from './action-services.ts';
import type { RuleInfo, RuleReplay, RuleRow, ServedRow } from './rule-results.ts';
import { hideSecrets } from '../../../state/resources/api/hide-secrets.ts';
import { ruleFields } from '../options.ts';
import { keepFirstParts, valueToText } from './value-text.ts';
import { createExcerpt, createSummary } from './tap-limits.ts';
import { watchRule } from './watch-rule.ts';

interface RegisteredRunner {
  readonly runner: RuleRunner;
  readonly host: RuleHost;
  readonly ended: Listeners<undefined>;
}

/**
 * The rules that run on this node, by name. The service `scalebus.rules` uses it for this node's part of a response:
 * counters, details, pausing, and taps, which are live traces of a rule. Each `RuleRunner` is registered here before it
 * starts.
 */
export class ServedRules {
  /** The custom steps, functions and product models with which checks and dry runs compile rules. */
  language: RuleLanguage;
  /**
   * For each runner whose rule comes from an applied document, a function that returns why the rule cannot work, if
   * anything is wrong.
   */
  readonly errorSources: WeakMap<RuleRunner, () => string | undefined> = new WeakMap();
  readonly #node: HostNode;
  /** The runners by rule name, newest first. A file and a resource may have a rule of the same name. */
  readonly #rules = new Map<string, readonly RegisteredRunner[]>();
  /**
   * Marks the paused rules for the whole cluster. For each, this node registers a responder (a request handler) on a
   * bus topic with the rule's name. Nobody calls it. The bus announces responders to all nodes, so a node that starts
   * the rule sees immediately that it is paused.
   */
  readonly #pauseResponders = new Map<string, BusSubscription>();

  constructor(node: HostNode) {
    this.#node = node;
    this.language = { findModel: (product) => productsOf(node).find(product)?.model };
  }

  /**
   * Adds custom steps and functions to `language`, so that checks and dry runs can use the same ones as the running
   * rules of this node.
   */
  extend({ steps, functions, expressionStepsMax }: RuleExtensions): void {
    const { language } = this;
    this.language = {
      ...language,
      steps: { ...language.steps, ...steps },
      functions: { ...language.functions, ...functions },
      expressionStepsMax: expressionStepsMax ?? language.expressionStepsMax,
    };
  }

  /** Registers a runner. Call it before the runner starts. */
  add(runner: RuleRunner, host: RuleHost): Unlisten {
    const served: RegisteredRunner = { runner, host, ended: new Listeners() };
    const names = runner.compiled().map(({ name }) => name);
    for (const name of names) {
      this.#rules.set(name, [served, ...(this.#rules.get(name) ?? [])]);
      // Start paused if any node has the pause responder of this rule.
      if (this.#node.bus.explain(pauseTopic(name)).responders.some(({ groups }) => groups.includes(pauseGroup))) {
        this.pause(name, true);
      }
    }
    return () => {
      for (const name of names) this.#remove(name, served);
      served.ended.tell(undefined);
    };
  }

  rows(after: string, limit: number): RuleRow[] {
    return [...this.#rules.keys()]
      .filter((name) => name > after)
      .toSorted()
      .slice(0, limit)
      .map((name) => this.#row(name));
  }

  async info(name: string, key: string | undefined): Promise<RuleInfo> {
    const { text } = this.#compiled(name);
    const state = key === undefined ? undefined : await this.#find(name).runner.describeKey(name, key);
    const { clock } = this.#node.parts;
    const shown = await withYaml(clock, text, async () => ({
      text: await finishWithPauses(hideSecrets(text, ruleFields), createYield(clock)),
      flow: await finishWithPauses(this.flowOf(text), createYield(clock)),
    }));
    return {
      ...this.#row(name),
      ...shown,
      missing: [],
      ...(state === undefined ? {} : { state }),
    };
  }

  flowOf(text: string): Sliced<RuleFlow> {
    return describeFlow(text, { ...builtInSteps, ...this.language.steps });
  }

  pause(name: string, isPaused: boolean, isDiscarded?: boolean): void {
    // `#find` throws if the rule is unknown.
    for (const { runner } of this.#rules.get(name) ?? [this.#find(name)]) runner.pause(name, isPaused, isDiscarded);
    this.#stopPauseResponder(name);
    const group = { name: pauseGroup, strategy: 'local-first' } as const;
    if (isPaused) {
      this.#pauseResponders.set(
        name,
        this.#node.bus.respond(pauseTopic(name), () => true, { group }),
      );
    }
  }

  replay(name: string, sendsCommands: boolean): Promise<RuleReplay> {
    return this.#find(name).runner.replay(name, sendsCommands);
  }

  /** Streams the activity of a rule. Completes when the rule stops on this node. */
  tap(name: string, isSummary: boolean): Observable<RuleActivity> {
    const { runner, ended } = this.#find(name);
    const {
      name: node,
      parts: { clock },
    } = this.#node;
    return new Observable((subscriber) => {
      const send = (activity: RuleActivity): void => subscriber.next({ ...activity, node });
      // A summary counts similar entries, and an excerpt sends only the first ones of each second. `offer` takes each
      // entry, and decides what is sent.
      const { offer, stop } = (isSummary ? createSummary : createExcerpt)({ clock, send, shorten: shortenActivity });
      subscriber.add(stop);
      subscriber.add(ended.add(() => subscriber.complete()));
      return watchRule({ runner, clock, services: actionServicesOf(this.#node) }, name, offer);
    });
  }

  /**
   * Opens a CSV table for a dry run. Only tables that a running rule of this node uses are allowed, because a dry run
   * must not read other files of the node. The path of a table is relative to its rule's file, so the rules named in
   * `preferred` are searched first. `mayUse` excludes rules whose tables the caller may not read.
   */
  async openTable(
    table: string,
    preferred: readonly string[],
    keyName?: string,
    mayUse: (rule: string) => boolean = () => true,
  ): Promise<RuleTable> {
    const name = [...preferred, ...this.#rules.keys()].find(
      (one) =>
        this.#rules.has(one) &&
        mayUse(one) &&
        this.#compiled(one).joins.some(({ kind, source }) => kind === 'table' && source === table),
    );
    if (name !== undefined) {
      return this.#find(name).host.openTable(table, this.#compiled(name).file, () => undefined, keyName);
    }
    throw new ClusterError('invalid-options', `no rule of this node has the table ${table}; use scalebus rule try`);
  }

  #row(name: string): ServedRow {
    const { file, from, total, plan } = this.#compiled(name);
    const { counters, paused, lastError, state, missingField } = must(
      this.#find(name)
        .runner.stats()
        .find((one) => one.name === name),
      'a served rule',
    );
    const node = this.#node.name;
    const hint = this.errorSources.get(this.#find(name).runner)?.();
    const row = {
      name,
      file,
      from: total?.from ?? from,
      nodes: [node],
      pausedOn: paused ? [node] : [],
      counters: { ...counters, ...state },
      ...(plan.alarm === undefined ? {} : { hasAlarm: true }),
      ...(hint === undefined ? {} : { hint }),
      ...(missingField === undefined ? {} : { missingField }),
    };
    if (lastError === undefined) return row;
    const { timeMs, message, event } = lastError;
    const shown = event === undefined ? {} : { event: `${event.topic} ${valueToText(shorten(event.value))}` };
    return { ...row, lastError: { timeMs, node, message: truncate(message), ...shown } };
  }

  #compiled(name: string): CompiledRule {
    return must(
      this.#find(name)
        .runner.compiled()
        .find((one) => one.name === name),
      'a served rule',
    );
  }

  #find(name: string): RegisteredRunner {
    const served = this.#rules.get(name)?.[0];
    if (served === undefined) throw unknownRule(name);
    return served;
  }

  #remove(name: string, served: RegisteredRunner): void {
    const remaining = this.#rules.get(name)?.filter((other) => other !== served) ?? [];
    if (remaining.length > 0) this.#rules.set(name, remaining);
    else if (this.#rules.delete(name)) this.#stopPauseResponder(name);
  }

  #stopPauseResponder(name: string): void {
    this.#pauseResponders.get(name)?.stop();
    this.#pauseResponders.delete(name);
  }
}

/** The error for an unknown rule name. */
export function unknownRule(name: string): ClusterError {
  return new ClusterError('not-found', `there is no rule ${name}; see scalebus rule ls`);
}

/** Converts the values of an entry to plain data, and truncates them for sending. */
export function shortenActivity(activity: RuleActivity): RuleActivity {
  if ('value' in activity) return { ...activity, value: shorten(activity.value) };
  return 'result' in activity ? { ...activity, result: shorten(activity.result) } : activity;
}

const pauseGroup = 'paused-rules';
const shownLengthMax = 1000;

function pauseTopic(name: string): string {
  return `/rule/${name}/paused`;
}

function shorten(value: unknown): unknown {
  if (value instanceof Uint8Array && value.length <= shownLengthMax) return value;
  const plain = toLoggable(keepFirstParts(value ?? null, shownLengthMax));
  const text = toJson(plain);
  return text.length <= shownLengthMax ? plain : truncate(text);
}

function truncate(text: string): string {
  return text.length <= shownLengthMax ? text : `${text.slice(0, shownLengthMax).replace(/\p{Surrogate}$/u, '')}…`;
}
