import assert from 'node:assert/strict';
import type { KeyPlacement } from '../../../src/state/placement/api.ts';
import { OwnerDirectory } from '../../../src/state/placement/machine/owner-directory.ts';
import type { SlotMessage } from '../../../src/state/placement/machine/placement-messages.ts';
import { PeerChannels } from '../../../src/state/placement/peer-channels.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { PlacedNodes, startPlaced } from './placed-nodes.ts';

const slots = 4096;
const names = ['a', 'b', 'c'];

describe('the work for thousands of empty slots', () => {
  // Counted by hand, because a mock would keep a stack for each of these calls.
  const originals = [OwnerDirectory, PeerChannels].map(({ prototype }) => ({
    prototype,
    methods: Object.getOwnPropertyDescriptors(prototype),
  }));
  let looks = 0;
  const senders = new Set<PeerChannels>();
  let sent: SlotMessage[] = [];
  let isLost: ((node: string, message: SlotMessage) => boolean) | undefined;
  const countSent = (kind: SlotMessage['kind']): number => sent.filter((one) => one.kind === kind).length;

  beforeEach(() => {
    [looks, sent, isLost] = [0, [], undefined];
    senders.clear();
    // oxlint-disable-next-line typescript/unbound-method -- Both are called with their object.
    const [ownerOf, sendSlot] = [OwnerDirectory.prototype.ownerOf, PeerChannels.prototype.sendSlot];
    OwnerDirectory.prototype.ownerOf = function (slot) {
      looks += 1;
      return ownerOf.call(this, slot);
    };
    PeerChannels.prototype.sendSlot = function (node, role, message) {
      sent.push(message);
      senders.add(this);
      if (isLost?.(node, message) !== true) sendSlot.call(this, node, role, message);
    };
  });

  afterEach(() => {
    for (const { prototype, methods } of originals) Object.defineProperties(prototype, methods);
  });

  async function join(): Promise<PlacedNodes> {
    const nodes = new PlacedNodes(1, names, { slots });
    for (const name of names) await nodes.start(name, { joins: false });
    for (const name of names) nodes.join(name);
    return nodes;
  }

  it('is linear at startup, and a stop moves non-empty slots first and the others in a few rounds', async () => {
    const nodes = await join();
    await nodes.calm();
    assert.ok(looks < 40 * slots, `${looks / slots} looks at each slot`);
    await nodes.fill(30, 1);
    const role = nodes.role('c');
    const keys = Array.from({ length: 30 }, (_, index) => `k${index}`).filter((key) => role.owns(key));
    const filled = new Set(keys.map((key) => role.slotOf(key)));
    assert.ok(filled.size > 0);
    sent = [];
    const { simulator } = nodes.cluster;
    const left = role.leave();
    const rounds = new Set<number>();
    let taken = 0;
    await simulator.runUntil(() => {
      if (sent.length > taken && sent.slice(taken).some(({ kind }) => kind === 'take')) rounds.add(simulator.now());
      taken = sent.length;
      return role.owned()[Symbol.iterator]().next().done === true;
    }, 5000);
    await nodes.cluster.settle(left);
    const moved = sent.filter(({ kind }) => kind === 'take').map(({ slot }) => slot);
    assert.deepEqual(new Set(moved.slice(0, filled.size)), filled);
    assert.ok(rounds.size <= 12, `${rounds.size} rounds`);
  });

  it('sends no message at rest, except for slots with records @slow', async () => {
    const nodes = await join();
    await nodes.calm();
    await nodes.fill(1, 1);
    await nodes.cluster.pass(5000);
    sent = [];
    await nodes.cluster.pass(35_000);
    assert.deepEqual(new Set(sent.map(({ slot }) => slot)), new Set([nodes.role('a').slotOf('k0')]));
  });

  it('repeats the report after a new link until the owner responds, because a `forget` may be lost @slow', async () => {
    const nodes = await startPlaced(['a', 'b']);
    isLost = (_node, { kind }) => kind === 'forget';
    await nodes.start('c');
    await nodes.cluster.pass(10_000);
    for (const sender of senders) for (const targets of [[], names]) sender.update(targets);
    await nodes.cluster.pass(70_000);
    assert.equal(nodes.isCalm, false);
    isLost = undefined;
    await nodes.calm();
    sent = [];
    await nodes.cluster.pass(35_000);
    assert.deepEqual(sent, []);
  });

  it('sends no report as a follower when a node leaves @slow', async () => {
    const nodes = await startPlaced(names);
    await nodes.cluster.pass(35_000);
    sent = [];
    await nodes.stop('c');
    // Each `follow` gets one `holding` as its response. Attempt 0 marks the report of a node that is not a follower.
    const fromFollowers = sent.filter((one) => one.kind === 'holding' && one.attempt !== 0);
    assert.equal(fromFollowers.length, countSent('follow'));
  });

  it('sends little to a lagging node while another one stops, so that leases and changes do not queue', async () => {
    const nodes = await join();
    await nodes.calm();
    sent = [];
    const left = nodes.role('c').leave();
    await nodes.cluster.simulator.runUntil(() => countSent('follow') > 0, 5000);
    nodes.cluster.network.machine('b').loop.pause(1200);
    await nodes.cluster.pass(1000);
    const begun = countSent('take') + countSent('follow');
    assert.ok(begun < slots / 5, `${begun} messages`);
    await nodes.cluster.settle(left);
    await nodes.calm();
    assert.equal([...nodes.role('a').owned(), ...nodes.role('b').owned()].length, slots);
  });

  it('starts replicating all slots, although the first ones get no response', async () => {
    const nodes = await join();
    await nodes.calm();
    const asked = new Set<number>();
    isLost = (node, { kind, slot }) => node === 'b' && kind === 'follow' && Boolean(asked.add(slot));
    const left = nodes.role('c').leave();
    await nodes.cluster.pass(6000);
    assert.ok(asked.size > 0.3 * slots, `${asked.size} slots`);
    isLost = undefined;
    await nodes.cluster.settle(left);
  });

  it('scans no other slot while one is requested or changed', async () => {
    const nodes = await join();
    await nodes.calm();
    await nodes.cluster.pass(1000);
    looks = 0;
    for (const sender of senders) sender.sendSlot('a', 'words', { kind: 'want', slot: 7 });
    await nodes.fill(3, 1);
    await nodes.cluster.pass(500);
    assert.ok(looks < slots / 10, `${looks} looks`);
  });

  it('prioritizes the slot of a call over the queued slots', async () => {
    const nodes = await join();
    await nodes.cluster.simulator.runUntil(() => countSent('ask') > 0, 10_000);
    nodes.cluster.network.machine('b').loop.pause(1200);
    await nodes.cluster.pass(400);
    const keys = Array.from({ length: 999 }, (_, index) => `k${index}`);
    const isLate = ({ slot, ranked }: KeyPlacement): boolean => slot > 3500 && ranked[0] === 'a';
    const key = keys.find((one) => isLate(nodes.placement('a').explain('words', one))) ?? assert.fail('no key');
    const isAsked = (): boolean =>
      sent.some(({ kind, slot }) => kind === 'ask' && slot === nodes.role('a').slotOf(key));
    assert.equal(isAsked(), false);
    const answer = nodes.placement('a').call({ role: 'words', key, body: new Uint8Array(1) });
    await nodes.cluster.pass(300);
    assert.equal(isAsked(), true);
    await nodes.cluster.settle(answer);
  });

  for (const kind of ['ask', 'follow'] as const) {
    it(`does not repeat \`${kind}\` for a node that is short of CPU`, async () => {
      const nodes = await join();
      await nodes.cluster.simulator.runUntil(() => sent.some((one) => one.kind === kind), 10_000);
      nodes.cluster.network.machine('b').loop.pause(1200);
      await nodes.calm();
      // Until they know each other, the nodes ask for some of the same slots.
      const max = kind === 'ask' ? 2.5 * slots : 1.03 * slots;
      assert.ok(countSent(kind) <= max, `${countSent(kind) / slots} messages for each slot`);
    });
  }

  describe('of a strict role', () => {
    const strictSlots = 1024;
    let nodes: PlacedNodes;
    let registry: MemoryRegistry;

    /** Joins the role on all nodes, which cannot reach the registry yet. */
    beforeEach(async () => {
      nodes = new PlacedNodes(1, names, { slots: strictSlots, strict: true });
      registry = new MemoryRegistry(nodes.cluster.simulator);
      for (const name of names) await nodes.start(name, { registry, joins: false });
      for (const name of names) registry.cutOff(name);
      for (const name of names) nodes.join(name);
      await nodes.cluster.pass(2000);
      looks = 0;
    });

    it('is none while the nodes wait for the registry', async () => {
      await nodes.cluster.pass(3000);
      // The check for readiness reads one slot at each tick.
      assert.ok(looks < strictSlots / 4, `${looks} looks`);
      assert.deepEqual(sent, []);
    });

    it('is one takeover for each slot, although the nodes get their sessions one after the other', async () => {
      for (const name of names) {
        registry.reconnect(name);
        await nodes.cluster.pass(300);
      }
      await nodes.calm();
      assert.equal(countSent('take'), 0);
      assert.equal(countSent('ask'), 2 * strictSlots);
    });

    it('waits only a second for a node that gets no session, and not at all for the slot of a call', async () => {
      const countOwned = (): number => nodes.info('a').owned + nodes.info('b').owned;
      for (const name of ['a', 'b']) registry.reconnect(name);
      await nodes.call('a', 'k', 'one', { timeoutMs: 900 });
      assert.ok(countOwned() < strictSlots / 10, `${countOwned()} slots`);
      await nodes.cluster.until(() => countOwned() === strictSlots, 2000);
    });

    it('scans no other slot for each claim that a failover writes', async () => {
      for (const name of names) registry.reconnect(name);
      await nodes.calm();
      await nodes.cluster.pass(1000);
      looks = 0;
      nodes.kill('c');
      await nodes.cluster.pass(5000);
      await nodes.calm();
      assert.ok(looks < 22 * strictSlots, `${looks / strictSlots} looks at each slot`);
    });
  });
});
