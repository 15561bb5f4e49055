/**
 * Implements `scalebus.rules`, the service behind `scalebus rule` and the console's pages for rules. It lists,
 * describes and pauses rules, streams their activity (a tap), validates YAML and does dry runs.
 *
 * A rule runs on several nodes, so the node that receives `list`, `info`, `pause` or `tap` calls all nodes with
 * `here: true`, and combines their responses. With `here`, a node responds only for itself.
 */
import { Observable } from 'rxjs/internal/Observable';
import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import { withOverflow } from '../../../cluster/rpc/sources.ts';
import { findYamlLimits } from '../../../config/yaml-limits.ts';
import { withYaml } from '../../../config/yaml.ts';
import { must } from '../../../base/assert.ts';
import { CancelSource, type CancelToken } from '../../../base/cancel.ts';
import { after as later } from '../../../base/clock.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { checkInteger, optionError } from '../../../base/option-checks.ts';
import { findHint } from '../check/rule-hints.ts';
import { nodeSinksOf } from '../../../state/sinks/api/node-sinks-of.ts';
import { finishWithPauses, type Sliced } from '../../../base/time/slices.ts';
import { createYield } from '../../../base/time/turns.ts';
import { shareOfHeap } from '../../../base/heap-table.ts';
import { boolean } from '../../../config/kinds.ts';
import { readArgument } from '../../../config/method-options.ts';
import { compileRulesInSlices, resourceFields, type RuleSource } from '../rule-compiler.ts';
import type { RuleActivity } from '../rule-view.ts';
import { cancelOf } from '../../../cluster/rpc/cancel-of.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { createLocalHost } from './local-host.ts';
import {
  type RuleCheck,
  type RuleInfo,
  type RulePage,
  type RulePause,
  type RuleReplay,
  type RuleRow,
  type ServedRow,
  type DryRunRequest,
  type TrialResult,
} from './rule-results.ts';
import { ruleContract } from '../operations.ts';
import { ServedRules, shortenActivity, unknownRule } from './served-rules.ts';
import { runDryRun } from '../dry-run/rule-dry-run.ts';
import { readDryRunDevices } from '../dry-run/dry-run-devices.ts';
import { readDryRunEvent } from '../dry-run/dry-run-event.ts';
import { type HeapPool, HeapShare } from '../fields/rule-weight.ts';
import { hostOf, perNode } from '../../../host/host-of.ts';
import type { PastRequest, PastResult } from '../dry-run/past-results.ts';
import { hiddenPlaceholder } from '../../../state/resources/api/hide-secrets.ts';

/** Returns the `ServedRules` of a node. The first call registers the service `scalebus.rules`. */
export const serveRules = perNode('service of rules', (node): ServedRules => {
  const rules = new ServedRules(node);
  // The heap budget for compiling the rules of validations and dry runs. It is separate from that of the running rules,
  // so that both still work on a node whose running rules have used up theirs.
  const pool = {
    freeBytes: shareOfHeap('ruleChecks', hostOf(node).environment.readHeap?.().limitBytes ?? Infinity),
    remedy: 'wait for other checks and dry runs, or raise --max-old-space-size',
  };
  const readInfo = (name: string): Promise<RuleInfo> => gatherInfo(node, { name });
  // Runs a rule over the stored history. `storesReadings` also stores the readings that it publishes.
  const runPast = async (request: PastRequest, cancel: CancelToken, storesReadings: boolean): Promise<PastResult> => {
    const { servePast } = await import('../dry-run/serve-past.ts');
    return withHeap(pool, (heap) =>
      servePast(
        {
          node,
          served: rules,
          cancel,
          storesReadings,
          readInfo,
          withSources: (text, use) => withParsedYaml(node, { text, heap }, use),
        },
        request,
      ),
    );
  };
  node.rpc.register(
    ruleContract,
    {
      list: ({ after = '', limit = 100, here = false }) => {
        checkInteger('limit', limit, 1, 500);
        return here ? { rules: rules.rows(after, limit + 1), missing: [] } : listAll(node, after, limit);
      },
      info: (query) => (query.here === true ? rules.info(query.name, query.key) : gatherInfo(node, query)),
      pause: ({ name, paused, discard = false, here = false }) => {
        readArgument('paused', boolean(), paused);
        readArgument('discard', boolean(), discard);
        if (!here) return pauseAll(node, { name, paused, discard });
        rules.pause(name, paused, discard);
        return { nodes: [node.name], missing: [] };
      },
      replay: ({ name, commands = false, here = false }) => {
        readArgument('commands', boolean(), commands);
        // A replay can outlast its call, so it must not inherit the deadline.
        return here ? outsideCalls(() => rules.replay(name, commands)) : replayInCluster(node, name, commands);
      },
      tap: ({ name, summary = false, here = false }) => {
        readArgument('summary', boolean(), summary);
        return withOverflow(here ? rules.tap(name, summary) : tapAll(node, name, summary), 'drop-oldest', 4096);
      },
      check: ({ text }) =>
        withHeap(pool, (heap) =>
          withParsedYaml(node, { text, heap }, (sources) =>
            finishWithPauses(check(node, rules, sources), createYield(node.parts.clock)),
          ),
        ),
      try: (request, context) =>
        withHeap(pool, async (heap) => {
          // The promise is wrapped in an array, so that `withParsedYaml` does not await it and retain the parsed YAML
          // during the dry run.
          const [dryRun] = await withParsedYaml(
            node,
            { text: request.text, heap },
            (sources) => [tryRules(node, rules, { ...request, sources }, cancelOf(context))] as const,
          );
          return dryRun;
        }),
      tryHistory: (request, context) => runPast(request, cancelOf(context), false),
      fill: (request, context) => runPast(request, cancelOf(context), true),
    },
    { id: 'node' },
  );
  return rules;
});

const responseMsMax = 3000;
const relayMsMax = 8000;
const dryRunMsMax = 8000;
const dryRunEventsMax = 1000;
const activityMax = 5000;
const textLengthMax = 65_536;

function nodesOf({ rpc }: HostNode): string[] {
  return rpc
    .instances(ruleContract.name)
    .map(({ node }) => node)
    .toSorted();
}

/**
 * Calls every node that has the service. A node that responds with `not-found` does not have the rule, and does not
 * count as missing.
 */
async function callAll<T>(
  self: HostNode,
  call: (options: { node: string; timeoutMs: number }) => Promise<T>,
): Promise<{ responses: T[]; missing: string[] }> {
  const nodes = nodesOf(self);
  const results = await Promise.allSettled(nodes.map((node) => call({ node, timeoutMs: responseMsMax })));
  const isMissing = results.map(
    (result) => result.status === 'rejected' && readField(result.reason, 'code') !== 'not-found',
  );
  return {
    responses: results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : [])),
    missing: nodes.filter((_, index) => isMissing[index] === true),
  };
}

function noResponseError(name: string, missing: readonly string[]): ClusterError {
  return missing.length === 0
    ? unknownRule(name)
    : new ClusterError('unavailable', `${missing.join(', ')} did not respond, and no other node has the rule ${name}`);
}

async function listAll(node: HostNode, after: string, limit: number): Promise<RulePage> {
  const { responses: answers, missing } = await callAll(node, (options) =>
    node.rpc.client(ruleContract).list({ after, limit, here: true }, options),
  );
  const sums = new Map<string, RuleRow>();
  for (const row of answers.flatMap(({ rules }) => rules)) {
    const sum = sums.get(row.name);
    sums.set(row.name, sum === undefined ? row : addRows(sum, row));
  }
  const rules = [...sums.values()]
    .toSorted((left, right) => (left.name < right.name ? -1 : 1))
    .slice(0, limit)
    .map((row) => withHint(row));
  return { rules, missing, ...(sums.size > limit ? { next: rules.at(-1)?.name ?? '' } : {}) };
}

async function gatherInfo(node: HostNode, query: { readonly name: string; readonly key?: string }): Promise<RuleInfo> {
  const { responses: answers, missing } = await callAll(node, (options) =>
    node.rpc.client(ruleContract).info({ ...query, here: true }, options),
  );
  if (answers.length === 0) throw noResponseError(query.name, missing);
  const info = { ...withHint(answers.reduce((sum, one) => addRows(sum, one))), missing };
  const nodesWithOtherText = answers.filter(({ text }) => text !== info.text).flatMap(({ nodes }) => nodes);
  return nodesWithOtherText.length === 0
    ? info
    : { ...info, hint: `the rule has another text on ${nodesWithOtherText.join(', ')}` };
}

export async function pauseAll(
  node: HostNode,
  request: { readonly name: string; readonly paused: boolean; readonly discard: boolean },
): Promise<RulePause> {
  const { name, paused, discard } = request;
  let discarded: number | undefined;
  if (discard) {
    if (paused) throw new ClusterError('invalid-options', 'discard belongs to a resume: give paused: false');
    // Delete nothing for a request that fails because no node runs the rule.
    const { nodes } = await gatherInfo(node, { name });
    // A node that does not run the rule may not have started its sinks and streams, and would find no backlog.
    if (!nodes.includes(node.name)) return node.rpc.client(ruleContract).pause(request, toFirstNode(nodes));
    const backlog = nodeSinksOf(node).findBacklog(`rule ${name}`);
    discarded = backlog === undefined ? 0 : await backlog.discard();
  }
  const { responses: answers, missing } = await callAll(node, (options) =>
    node.rpc.client(ruleContract).pause({ ...request, here: true }, options),
  );
  if (answers.length === 0) throw noResponseError(name, missing);
  return { nodes: answers.flatMap(({ nodes }) => nodes), missing, ...(discarded !== undefined && { discarded }) };
}

/** Replays the dead letters of a rule on the first of its nodes, which refuses a second replay meanwhile. */
export async function replayInCluster(node: HostNode, name: string, commands: boolean): Promise<RuleReplay> {
  const { nodes } = await gatherInfo(node, { name });
  return node.rpc.client(ruleContract).replay({ name, commands, here: true }, toFirstNode(nodes));
}

/** Returns the options of a call that is relayed to the first node of a rule. */
function toFirstNode(nodes: readonly string[]): { readonly node: string; readonly timeoutMs: number } {
  return { node: must(nodes[0], 'a node of a rule'), timeoutMs: relayMsMax };
}

/** Adds one node's row of a rule to the sum over all nodes. */
function addRows<Row extends ServedRow>(sum: Row, row: Row): Row {
  const { nodes, pausedOn, counters: rowCounters, lastError, hasAlarm, hint, missingField } = row;
  const counters = { ...sum.counters };
  for (const [name, count] of Object.entries(rowCounters)) counters[name] = (counters[name] ?? 0) + count;
  const isNewer = lastError !== undefined && lastError.timeMs >= (sum.lastError?.timeMs ?? 0);
  return {
    ...sum,
    nodes: [...sum.nodes, ...nodes],
    pausedOn: [...sum.pausedOn, ...pausedOn],
    counters,
    ...(isNewer ? { lastError } : {}),
    ...(hint === undefined ? {} : { hint }),
    ...(missingField === undefined ? {} : { missingField }),
    // Nodes can run different versions of a rule.
    ...(hasAlarm === true ? { hasAlarm } : {}),
  };
}

function withHint<Row extends ServedRow>(served: Row): Omit<Row, 'hasAlarm' | 'missingField'> {
  const { hasAlarm = false, missingField, ...row } = served;
  // `findHint` warns if nobody subscribes to what a rule publishes, which the counter `unheard` shows. Suppress that
  // for a rule with an alarm, because alarms can be listed without subscribing.
  const counters = hasAlarm ? { ...served.counters, unheard: 0 } : served.counters;
  // The counters begin at 0 after a restart. A rule that has keys has had events before, so its topics are right.
  const from = (counters['keys'] ?? 0) > 0 ? [] : served.from;
  const hint = served.hint ?? (served.pausedOn.length === 0 ? findHint(from, counters, [], missingField) : undefined);
  return hint === undefined ? row : { ...row, hint };
}

/** Merges the taps of all nodes. It continues while any node that ran the rule at the start still runs it. */
function tapAll(self: HostNode, name: string, summary: boolean): Observable<RuleActivity> {
  return new Observable((subscriber) => {
    const abort = new AbortController();
    const read = async ({ node }: { readonly node: string }): Promise<void> => {
      for await (const entry of self.rpc
        .client(ruleContract)
        .tap({ name, summary, here: true }, { node, signal: abort.signal })) {
        subscriber.next(entry);
      }
    };
    void callAll(self, read).then(({ responses: answers, missing }) =>
      answers.length > 0 ? subscriber.complete() : subscriber.error(noResponseError(name, missing)),
    );
    return () => abort.abort();
  });
}

/** Runs work that charges its memory to the pool, and releases that memory afterwards. */
async function withHeap<Result>(pool: HeapPool, use: (heap: HeapShare) => Promise<Result>): Promise<Result> {
  const heap = new HeapShare(pool);
  try {
    return await use(heap);
  } finally {
    heap.release();
  }
}

/**
 * Parses the YAML of a request in time slices, and calls `use` with it as the compiler's input. The parsed document is
 * cached during that call, so the compiler does not block the event loop by parsing it again. Throws `too-large` or
 * `overloaded`.
 */
async function withParsedYaml<Result>(
  node: HostNode,
  { text: rawText, heap }: { readonly text: unknown; readonly heap: HeapShare },
  use: (sources: readonly RuleSource[]) => Result | Promise<Result>,
): Promise<Result> {
  if (typeof rawText !== 'string' || rawText.length > textLengthMax) {
    throw new ClusterError('invalid-options', `text: give the YAML of a rule, at most ${textLengthMax} characters`);
  }
  // The text may come from `info`, which masks secrets. Replace each mask with a dummy that is valid for every kind of
  // secret. That is safe because a check or dry run sends nothing. The dummy has the same length, so the columns in
  // error messages do not shift.
  const text = rawText.replaceAll(hiddenPlaceholder, 'https://hidden');
  // Apply the limits on the size and complexity of YAML here. The compiler enforces none, because it must also be able
  // to read any rule that is already stored.
  const options = { file: 'rule', limits: findYamlLimits(0) };
  const sources = [{ file: 'rule', text, otherFields: resourceFields, heap }];
  return withYaml(node.parts.clock, text, () => use(sources), options);
}

function* check(node: HostNode, served: ServedRules, sources: readonly RuleSource[]): Sliced<RuleCheck> {
  const drafts = sources.map((source) => ({ ...source, isDraft: true }));
  const result = yield* compileRulesInSlices(drafts, node.parts.clock, served.language);
  if (result.kind === 'faulty') return { faults: result.faults.slice(0, 200), rules: [] };
  const rules: RuleCheck['rules'][number][] = [];
  for (const { name, text } of result.rules) rules.push({ name, flow: yield* served.flowOf(text) });
  return { faults: [], rules };
}

async function tryRules(
  node: HostNode,
  served: ServedRules,
  request: DryRunRequest & { readonly sources: readonly RuleSource[] },
  caller: CancelToken,
): Promise<TrialResult> {
  const { sources, events, waitMs = 0, answers = {} } = request;
  if (!Array.isArray(events) || events.length > dryRunEventsMax) {
    throw optionError('events', `give a list of at most ${dryRunEventsMax}`, events);
  }
  checkInteger('waitMs', waitMs, 0, 366 * 86_400_000);
  const devices = readDryRunDevices(request.devices);
  const input = { sources, events: events.map((event) => readDryRunEvent(event)), waitMs, answers, devices };
  const { clock } = node.parts;
  const cancel = new CancelSource();
  const activity: RuleActivity[] = [];
  const cancelTimer = clock.setTimer(later(clock.now(), dryRunMsMax), () => cancel.cancel());
  caller.listen(() => cancel.cancel());
  let names: readonly string[] = [];
  const { faults, rules } = await runDryRun({
    ...input,
    cancel,
    pause: createYield(clock),
    onCompiled: (compiled) => void (names = compiled),
    language: served.language,
    host: {
      codec: createLocalHost(node.parts).codec,
      openTable: (table, _file, _onChange, keyName) => served.openTable(table, names, keyName),
    },
    nowMs: clock.wallMs(),
    onActivity: (entry) =>
      activity.length < activityMax ? void activity.push(shortenActivity(entry)) : cancel.cancel(),
  }).finally(cancelTimer);
  return { faults, rules, activity, isCut: cancel.cancelled };
}
