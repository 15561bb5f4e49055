/**
 * Replays the stored readings of devices through a rule. Two operations do that:
 * - `tryHistory` compares the alarms of the *edited* rule, which comes with the request, with those of the *stored*
 *   rule, which is the version that runs in the cluster.
 * - `fill` writes the readings that the edited rule derives to the history, as if the rule had already run at that
 *   time.
 */
import { boolean, fields, list, text } from '../../../config/kinds.ts';
import { read } from '../../../config/read.ts';
import { parseYaml, withYaml } from '../../../config/yaml.ts';
import type { CancelToken } from '../../../base/cancel.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { findTenant, toClusterName, toOwnName } from '../../../base/tenant-names.ts';
import { finishWithPauses } from '../../../base/time/slices.ts';
import { createYield } from '../../../base/time/turns.ts';
import { majorityMs } from '../../../base/time/cautious-time.ts';
import { shareOfHeap } from '../../../base/heap-table.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';
import { callWire, nodesOf } from '../../../host/operations/call-nodes.ts';
import { readRange } from '../../history/api/past-events.ts';
import { shared } from '../../shared/feature.ts';
import type { RuleNode, RuleStep } from '../api.ts';
import { createLocalHost } from '../cluster/local-host.ts';
import type { RuleInfo } from '../cluster/rule-results.ts';
import type { ServedRules } from '../cluster/served-rules.ts';
import { rulesService } from '../cluster/service-name.ts';
import { findChild, textOf } from '../fields/yaml-nodes.ts';
import { type CompileResult, compileRulesInSlices, type RuleLanguage, type RuleSource } from '../rule-compiler.ts';
import type { CompiledRule } from '../rule-reader.ts';
import { LatestValues } from '../state/latest-values.ts';
import { RuleJoins } from '../state/rule-joins.ts';
import type { PastRequest, PastResult } from './past-results.ts';
import { pastInputs } from './past-operations.ts';
import { fillWire, toTimeout, tryPastWire, defaultDeadlineMs } from './past-wires.ts';
import { type OpenRule, PastRunner } from './past-runner.ts';
import { DryRunClock } from './dry-run-clock.ts';
import { withoutEffects } from './dry-run-services.ts';
import { findArrivalWarning, listArrivalProducts } from '../check/arrival-time.ts';
import { listTimedProducts } from '../check/product-compatibility.ts';

/** The parts of the rules service that a run over the history uses. */
export interface ReplayDeps {
  readonly node: HostNode;
  readonly served: ServedRules;
  /** Parses the YAML within the node's limits, and passes it to `compile`. */
  readonly withSources: (
    text: string,
    compile: (sources: readonly RuleSource[]) => Promise<CompileResult>,
  ) => Promise<CompileResult>;
  readonly cancel: CancelToken;
  /** True for the operation `fill`, and false for `tryHistory`. */
  readonly storesReadings: boolean;
  /** Fetches the info of a running rule. Rejects with `not-found`. */
  readonly readInfo: (name: string) => Promise<RuleInfo>;
}

const requestFields = fields({ ...pastInputs, scope: list(text()), tenant: text(), here: boolean() });
/** Maximum concurrent runs on a node. Together they take less than a sixth of the heap. */
const runsMax = 3;
const runBytesMax = 96 * 2 ** 20;
/** The tenant of each active run, by node. `undefined` stands for the operator. */
const activeRunsByNode = new WeakMap<HostNode, (string | undefined)[]>();

/** Handles a `tryHistory` or `fill` request. Rejects with `overloaded` while the node has too many replays running. */
export async function servePast(service: ReplayDeps, rawRequest: PastRequest): Promise<PastResult> {
  const { node } = service;
  const request = read(requestFields, rawRequest, { ownerName: 'a run over the history' });
  const runTenants = activeRunsByNode.get(node) ?? [];
  // A tenant may have one run, and never gets the last slot, which is reserved for the operator.
  if (
    request.tenant === undefined
      ? runTenants.length >= runsMax
      : runTenants.length >= runsMax - 1 || runTenants.includes(request.tenant)
  ) {
    throw new ClusterError('overloaded', 'other rules run over the history now: try again later', { ran: false });
  }
  activeRunsByNode.set(node, runTenants);
  runTenants.push(request.tenant);
  try {
    return await new ReplayRequest(service, request).execute();
  } finally {
    runTenants.splice(runTenants.indexOf(request.tenant), 1);
  }
}

/**
 * One request: compiles the edited and the stored rule, and either runs them here or forwards the request to a node
 * that runs the stored rule.
 */
class ReplayRequest {
  readonly #deps: ReplayDeps;
  readonly #request: PastRequest;
  readonly #clock = new DryRunClock(0);
  /** Remarks for the author of the rule, which are returned with the result. */
  readonly #notes: string[] = [];
  /** The open lookups (`with`) of both rules. They are closed when the replay ends. */
  readonly #joins: RuleJoins[] = [];
  readonly #bytesMax: number;
  /** The tenant of the caller or, if the operator calls, the tenant that the document of the rule names. */
  #tenant: string | undefined;

  constructor(service: ReplayDeps, request: PastRequest) {
    this.#deps = service;
    this.#request = request;
    this.#tenant = request.tenant;
    const { heapLimitBytes = Infinity } = createLocalHost(service.node.parts);
    this.#bytesMax = Math.min(runBytesMax, shareOfHeap('ruleTrial', heapLimitBytes));
  }

  async execute(): Promise<PastResult> {
    const { node, storesReadings: fills, readInfo } = this.#deps;
    const { from, to, zone = 'UTC', here } = this.#request;
    // Use the time on which most nodes agree, in case the clock of this node is ahead.
    const nowMs = Math.floor(majorityMs(node.parts.clock));
    const requested = readRange({ from, to, zone }, nowMs);
    const range = { fromMs: requested.fromMs, toMs: Math.min(requested.toMs, nowMs + 1) };
    if (range.fromMs >= range.toMs) {
      throw new ClusterError('invalid-options', 'from: give a time before now and before to');
    }
    const compiled = await this.#compile(this.#request.text, true);
    if (compiled.kind === 'faulty') return { faults: compiled.faults.slice(0, 200) };
    const rule = this.#selectRule(compiled.rules);
    const info = await readInfo(rule.name).catch((error: unknown) => {
      if (readField(error, 'code') === 'not-found') return undefined;
      throw error;
    });
    // Only a node that runs the rule has its lookup tables, so forward the request to such a node. `here` marks a
    // request that has already been forwarded.
    const candidates = nodesOf(node.rpc, rulesService, tryPastWire.name).filter((one) => info?.nodes.includes(one));
    if (here !== true && candidates[0] !== undefined && !candidates.includes(node.name)) {
      const options = { node: candidates[0], cancel: this.#deps.cancel, ...toTimeout(this.#request) };
      return callWire(node.rpc, fills ? fillWire : tryPastWire, { ...this.#request, here: true }, options);
    }
    try {
      return { faults: [], run: await (await this.#createRunner(rule, fills ? undefined : info, range)).run() };
    } finally {
      for (const joins of this.#joins) joins.close();
    }
  }

  async #createRunner(
    rule: CompiledRule,
    info: RuleInfo | undefined,
    range: { fromMs: number; toMs: number },
  ): Promise<PastRunner> {
    const { scope, devices, deadlineMs = defaultDeadlineMs } = this.#request;
    const stored = info && (await this.#compile(info.text, false));
    if (stored?.kind === 'faulty') this.#notes.push('the stored rule cannot run here, so nothing is compared');
    const [storedRule] = stored?.kind === 'rules' ? stored.rules : [];
    // A `total` aggregates over all devices of the rule. The replay sees only some of them if the request lists
    // `devices`, or if the `scope` of the caller's account lacks the selector `*`, which allows all devices.
    if (rule.total !== undefined && (devices !== undefined || scope?.every((one) => toOwnName(one) !== '*') === true)) {
      // Totals over some of the devices would replace the stored totals over all devices.
      if (this.#deps.storesReadings) {
        throw new ClusterError('invalid-options', 'a total needs all devices to fill the past');
      }
      this.#notes.push('the totals have only the chosen devices, or those of your account');
    }
    await this.#warnOfArrivalTime(rule);
    return new PastRunner({
      ...this.#deps,
      ...range,
      scope,
      devices,
      deadlineMs,
      tenant: this.#tenant,
      clock: this.#clock,
      edited: await this.#openJoins(rule),
      stored: storedRule && (await this.#openJoins(storedRule)),
      bytesMax: this.#bytesMax,
      notes: this.#notes,
    });
  }

  /** Adds a note if the rule uses the arrival time of readings that have their own timestamps. */
  async #warnOfArrivalTime(rule: CompiledRule): Promise<void> {
    const { node } = this.#deps;
    const products = await withYaml(node.parts.clock, rule.text, async () => listArrivalProducts(rule.text));
    const warning = findArrivalWarning(products, listTimedProducts(node, this.#tenant));
    if (warning !== undefined) this.#notes.push(warning);
  }

  /** Selects the requested rule from the text, and for `fill` checks that it is suitable. */
  #selectRule(rules: readonly CompiledRule[]): CompiledRule {
    const { rule: requestedName } = this.#request;
    const [rule, second] = rules.filter(({ name }) => requestedName === undefined || toOwnName(name) === requestedName);
    if (rule === undefined || second !== undefined) {
      const names = rules.map(({ name }) => toOwnName(name)).join(', ');
      throw new ClusterError('invalid-options', `rule: name one of the rules of the text, which has ${names}`);
    }
    if (this.#deps.storesReadings && (rule.mayWait || rule.plan.alarm !== undefined)) {
      const what = 'an alarm, or a step that waits or is that of a program';
      throw new ClusterError(
        'invalid-options',
        `a rule that fills the past only publishes readings; this one has ${what}`,
      );
    }
    if (this.#deps.storesReadings && rule.total?.maxAgeMs === Infinity) {
      // Such a total includes the last value of each device, however old it is. The replay does not know the values
      // from before its time range, so it would overwrite correct totals with wrong ones.
      throw new ClusterError(
        'invalid-options',
        'a total needs a limited maxAge to fill the past, because the run cannot know older values',
      );
    }
    return rule;
  }

  /** Compiles the edited or the stored rule. */
  #compile(yaml: string, isEdited: boolean): Promise<CompileResult> {
    const { node, served, withSources } = this.#deps;
    return withSources(yaml, async (sources) => {
      if (isEdited) this.#tenant ??= findNamedTenant(sources[0]?.text ?? '', this.#request.rule);
      const tenant = this.#tenant;
      const warnings: string[] = [];
      const { findModel, steps = {} } = served.language;
      const language: RuleLanguage = {
        ...served.language,
        tenant,
        steps: Object.fromEntries(
          Object.entries(withoutEffects(steps, () => undefined)).map(([name, step]) => [name, toPassThrough(step)]),
        ),
        findModel: isEdited ? (product) => findModel?.(toClusterName(tenant, product)) : undefined,
      };
      // In the edited rule of a tenant, warnings are collected and then thrown as an error. The check of which servers
      // the tenant may reach always passes, because a replay sends no requests.
      const tenantChecks =
        tenant === undefined
          ? {}
          : { reach: { allowsServer: () => true }, warn: (warning: string) => void warnings.push(warning) };
      const compiling = compileRulesInSlices(
        sources.map((one) => ({ ...one, ...(isEdited && tenantChecks) })),
        this.#clock,
        language,
      );
      const result = await finishWithPauses(compiling, createYield(node.parts.clock));
      if (warnings.length > 0) {
        throw new ClusterError('invalid-options', `a tenant cannot use this: ${warnings.join('; ')}`);
      }
      return result;
    });
  }

  async #openJoins(rule: CompiledRule): Promise<OpenRule> {
    const { node, served } = this.#deps;
    const { codec } = createLocalHost(node.parts);
    // `LatestValues` holds the last value of each topic that the rule looks up with `latest`.
    const joins = new RuleJoins(new LatestValues(codec, undefined, 4 * this.#bytesMax));
    this.#joins.push(joins);
    const openMap = async (name: string) => {
      if (this.#tenant === undefined) return hostOf(node).api(shared).map(name).local();
      throw new ClusterError('invalid-options', 'a tenant cannot use this: with: it has no shared maps');
    };
    const openTable = (table: string, _file: string, _onChange: unknown, keyName?: string) => {
      this.#notes.push(`the table ${table} is that of the running rule`);
      return served.openTable(table, [rule.name], keyName, (name) => findTenant(name) === this.#tenant);
    };
    for (const plan of rule.joins) await joins.open(plan, { codec, openMap, openTable }, rule.file, () => undefined);
    return { rule, joins, findModel: served.language.findModel };
  }
}

const passThrough: RuleNode = { kind: 'filter', handle: (message, output) => output(message) };

/**
 * Replaces a filter step with one that passes every message. A custom filter of the application may have side effects,
 * which must not happen again for each stored reading.
 */
function toPassThrough(step: RuleStep): RuleStep {
  if (step.role !== 'filter') return step;
  return {
    role: 'filter',
    ...withoutUndefined({ default: step.default }),
    read: (field) => step.read(field),
    compile: () => passThrough,
  };
}

/** Returns the `tenant` field of the rule's document, with which the operator assigns a rule to a tenant. */
function findNamedTenant(source: string, name: string | undefined): string | undefined {
  const fieldReaders = Array.from(
    parseYaml(source),
    ({ tree }) =>
      (field: string) =>
        textOf(findChild(tree.contents, field)),
  );
  // Find the document of kind `rule` (the default) with this name, or the first one if no name is given.
  const found = fieldReaders.find(
    (readTextField) =>
      /^(?:rule)?$/i.test(readTextField('kind')) &&
      readTextField('name') === (name ?? readTextField('name')) &&
      readTextField('name') !== '',
  );
  return found?.('tenant') === '' ? undefined : found?.('tenant');
}
