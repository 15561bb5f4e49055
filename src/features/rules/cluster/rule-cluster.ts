import { ClusterError } from '../../../base/errors.ts';
import { every } from '../../../base/time/every.ts';
import { waitUntil } from '../../../base/time/waiting.ts';
import { tagsFor040 } from '../../../host/upgrade-from-0.4.ts';
import type { RuleRunner } from '../rule-runner.ts';
import type { KeyedRule } from '../state/keyed-rule.ts';
import { type OwnAlarms, PageSize } from '../state/own-alarms.ts';
import type { RuleCluster } from '../state/rule-host.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { SharedMutes } from '../mutes/shared-mutes.ts';
import { readQuery, readAlarmCommand } from './cluster-alarms.ts';
import { nameToClockId, PeerClocks } from './peer-clocks.ts';
import { PeerQueries } from './peer-queries.ts';
import { peersContract } from './peers-contract.ts';
import { serveAlarms } from './serve-alarms.ts';
import { placementOf } from '../../../state/placement/feature.ts';
import { retainedRecordsOf } from '../../../state/placement/api/retained-records.ts';

/**
 * Number of slots per rule. A slot is a subset of the rule's keys that has one owner and moves between nodes as a
 * whole. The number is small, because each rule has its own slots and a node can have hundreds of rules.
 */
const slotCount = 64;
/** How long an alarm list waits for keys that are being loaded. It is below the caller's timeout of two seconds. */
const loadWaitMs = 1500;

/**
 * Sets up what the stateful rules of a node share, once per node: placement, which assigns their keys to nodes and
 * replicates their state, the mutes of alarms, the clock offsets of the peers, and the services that list, acknowledge
 * and clear alarms.
 */
export async function joinRuleCluster(node: HostNode, runners: ReadonlySet<RuleRunner>): Promise<RuleCluster> {
  const { parts, rpc } = node;
  const placement = await placementOf(node);
  const alarmRules = (): Map<string, KeyedRule> => new Map([...runners].flatMap((runner) => runner.alarmRules()));
  // When the mutes of some rules change, reload their state so that their alarms are evaluated again.
  const mutes = new SharedMutes(node, (names) => {
    const rules = alarmRules();
    for (const { state } of names.flatMap((name) => rules.get(name) ?? [])) state.reload(state.store.machine.plan);
  });
  rpc.register(
    peersContract,
    {
      readMutes: (command) => mutes.read(command),
      tellMutes: (records) => mutes.take(records),
      clock: () => parts.clock.wallMs(),
      alarms: async (input) => {
        const query = readQuery(input);
        const areKeysLoaded = (): boolean =>
          [...alarmRules()].every(([name, keyed]) => name !== (query.rule ?? name) || keyed.isRead);
        await waitUntil(parts.clock, loadWaitMs, areKeysLoaded, (check) => every(parts.clock, 20, check));
        return listLocalAlarms(alarmRules(), query);
      },
      change: (input) => {
        const { wish: action, ...request } = readAlarmCommand(input.wish, input);
        const keyed = alarmRules().get(request.rule);
        if (keyed === undefined) {
          throw new ClusterError('not-found', `${node.name} does not run the rule ${request.rule}`);
        }
        return keyed.request(action, request);
      },
    },
    { id: 'node', tags: tagsFor040.rules },
  );
  serveAlarms(node);
  const clocks = new PeerClocks(node);
  const queries = new PeerQueries(node, placement);
  // The stateful rules use the services below until they have stopped, so stop the rules first.
  parts.onStop('rule state', async () => {
    const withState = [...runners].filter((runner) => runner.stats().some(({ state }) => state !== undefined));
    await Promise.all(withState.map((runner) => runner.stop()));
    clocks.stop();
    queries.stop();
    mutes.stop();
  });
  await mutes.start();
  return {
    // The state of earlier versions of rules, which is retained for a rollback.
    retainedRecords: retainedRecordsOf(node),
    placement,
    slots: slotCount,
    clockId: nameToClockId(node.name),
    aheadOf: (clockId) => clocks.aheadOf(clockId),
    // Lets a rule ask the owner of a key whether an event would change its state, so that other events need not be
    // forwarded.
    changeQueries: queries,
    mutes: mutes.table,
  };
}

/**
 * Lists the alarms that this node owns. It returns one more than `limit`, which shows whether another page follows. The
 * cursor `after` is a rule name and a key, separated by a space. The list may also end early at a size limit.
 */
function listLocalAlarms(
  rules: ReadonlyMap<string, KeyedRule>,
  { rule, after = '', limit }: ReturnType<typeof readQuery>,
): OwnAlarms[] {
  const [afterRule = ''] = after.split(' ', 1);
  const size = new PageSize();
  let remaining = limit + 1;
  return (rule === undefined ? [...rules.keys()].toSorted() : [rule]).flatMap((name) => {
    const localAlarms = rules
      .get(name)
      // The arguments are the key after which to begin, the maximum number of alarms, and the size limit. A rule before
      // the cursor gets the maximum 0: it lists no alarms, but still reports its counts for the total.
      ?.ownAlarms(name === afterRule ? after.slice(name.length + 1) : '', name < afterRule ? 0 : remaining, size);
    remaining = localAlarms?.isCut === true ? 0 : remaining - (localAlarms?.alarms.length ?? 0);
    return localAlarms ?? [];
  });
}
