/**
 * The binary encoding of the requests and replies between MQTT brokers, whose types are in `commands.ts`. Fields are
 * written in the order given here, and a kind as its index. Brokers of different releases must understand each other,
 * so do not reorder anything, and only append new kinds.
 */
import type {
  AnnouncedChange,
  SlotResponse,
  ClientReport,
  ClientSummary,
  Command,
  Notice,
  ConnectionRef,
  PeerReply,
  PeerRequest,
  SharedMember,
  SlotRoute,
} from './commands.ts';
import { findHashes, hashesToFilter } from './filter-hashes.ts';
import {
  acknowledgeLayout,
  createDoneLayout,
  createNumberedLayout,
  publishLayout,
  sendLayout,
} from './frequent-layouts.ts';
import { bytes, fields, flag, kinds, type Layout, list, oneOf, optional, shortLived, text, uint } from './layout.ts';
import {
  connectionLayout,
  type PacketUses,
  recordLayouts,
  serialLayout,
  subscriptionLayout,
  termsLayout as terms,
  willLayout,
} from './records.ts';
import { qosLayout } from './stored-message.ts';

const ofConnection = { clientId: text, connection: text };
const carried = { message: bytes, job: optional(serialLayout) };
const wireMember = fields<Omit<SharedMember, 'user'>>({
  ...ofConnection,
  node: optional(text),
  connectedAt: uint,
  isStored: flag,
  subscription: subscriptionLayout,
});
/** The user of a member is written after its group and a slash, which no group contains. */
const member: Layout<SharedMember> = {
  write: (writer, value) => {
    const { user, subscription } = value;
    const group = user === undefined ? subscription.group : `${subscription.group}/${user}`;
    wireMember.write(writer, { ...value, subscription: { ...subscription, group } });
  },
  read: (reader) => {
    const value = wireMember.read(reader);
    const [group, ...rest] = value.subscription.group?.split('/') ?? [];
    const user = rest.length === 0 ? undefined : rest.join('/');
    return { ...value, user, subscription: { ...value.subscription, group } };
  },
};
const wireRoute = fields<Omit<SlotRoute, 'hashes'>>({
  slot: uint,
  stamp: uint,
  filters: list(text),
  members: list(member),
});
/** The hashes of a route are written as its last filter. */
const route: Layout<SlotRoute> = {
  write: (writer, value) => {
    const { filters, hashes } = value;
    wireRoute.write(writer, hashes === undefined ? value : { ...value, filters: [...filters, hashesToFilter(hashes)] });
  },
  read: (reader) => {
    const value = wireRoute.read(reader);
    const hashes = findHashes(value.filters.at(-1) ?? '');
    return hashes === undefined ? value : { ...value, filters: value.filters.slice(0, -1), hashes };
  },
};
const clients = list(
  fields<ClientSummary>({
    clientId: text,
    connection: connectionLayout,
    isConnected: flag,
    isStored: flag,
    subscriptions: list(text),
    queued: uint,
    inFlight: uint,
  }),
);

const command = kinds<Command>({
  open: {
    clientId: text,
    connection: connectionLayout,
    account: optional(text),
    start: oneOf('clean', 'resume', 'reregister'),
    expiryMs: uint,
    will: optional(willLayout),
  },
  close: { ...ofConnection, expiryMs: uint, keepsWill: flag },
  subscribe: { ...ofConnection, subscription: subscriptionLayout },
  unsubscribe: { ...ofConnection, text },
  acknowledge: acknowledgeLayout,
  receive: { ...ofConnection, packetId: uint, message: bytes },
  release: { ...ofConnection, packetId: uint },
  publish: publishLayout,
  give: { ...carried, clientId: text, terms },
  retain: carried,
  probe: { filter: text },
  read: { filter: text, after: text },
  check: { connections: list(fields<ConnectionRef>(ofConnection)) },
  list: { clientId: optional(text) },
  kick: { clientId: text, endsSession: flag },
  retainLate: { ...carried, acceptedAt: uint },
});

type Opened = Omit<Extract<SlotResponse, { kind: 'opened' }>, 'kind'>;

/**
 * The encoded forms of an `opened` response with optional fields. `counted` has `packetIdUses`, the session's counters
 * of packet identifiers, and `settled` stands for `isSettled`.
 */
type Counted = Omit<Opened, 'isSettled'> & { readonly kind: 'counted'; readonly packetIdUses: PacketUses };
type Settled = Omit<Opened, 'isSettled'> & { readonly kind: 'settled' };

const omitted: Layout<undefined> = { write: () => undefined, read: () => undefined };
const opened = { isSessionPresent: flag, isStored: flag, subscriptions: list(subscriptionLayout) };
const wireResponse = kinds<SlotResponse | Counted | Settled>({
  done: createDoneLayout(route),
  opened: { ...opened, packetIdUses: omitted, isSettled: omitted },
  page: { messages: list(bytes), next: optional(text) },
  slots: { slots: list(uint) },
  checked: { route, isInformed: flag, unknown: list(text) },
  clients: { clients },
  sessions: { clients, next: optional(text) },
  reports: {
    reports: list(fields<ClientReport>({ kind: text, count: uint, lastAt: uint, why: text, topic: optional(text) })),
  },
  counted: { ...opened, packetIdUses: recordLayouts.uses },
  matches: { servedSlots: bytes, slotsByFilter: list(optional(list(uint))) },
  settled: { ...opened, packetIdUses: optional(recordLayouts.uses) },
});

const response: Layout<SlotResponse> = {
  write: (writer, value) => {
    if (value.kind !== 'opened') return wireResponse.write(writer, value);
    const { packetIdUses, isSettled } = value;
    if (isSettled === true) return wireResponse.write(writer, { ...value, kind: 'settled' });
    return wireResponse.write(writer, packetIdUses === undefined ? value : { ...value, kind: 'counted', packetIdUses });
  },
  read: (reader) => {
    const value = wireResponse.read(reader);
    if (value.kind === 'settled') return { ...value, kind: 'opened', isSettled: true };
    return value.kind === 'counted' ? { ...value, kind: 'opened' } : value;
  },
};

const notice = kinds<Notice>({
  send: sendLayout,
  direct: { connection: text, terms, message: bytes, tried: list(text) },
  disconnect: { connection: text, why: oneOf('taken-over', 'kicked', 'lost') },
  route: { route },
  moved: { slot: uint },
});

/** The encoding of a request between brokers. */
export const requestLayout: Layout<PeerRequest> = shortLived(
  kinds<PeerRequest>({
    commands: {
      source: text,
      slots: list(uint),
      commands: list(createNumberedLayout(command)),
    },
    notices: { source: text, number: uint, notices: list(notice) },
    describe: { clients },
    wills: { clientIds: list(text) },
    retained: { slots: list(uint) },
    receipts: { clientIds: list(text) },
    sessions: { after: text },
    messages: { filter: text, after: text },
    reports: { clientId: text },
    held: { isCrowded: flag, filters: list(text), owners: optional(list(text)) },
    offline: {},
    allRetained: { filters: list(text) },
    search: { filters: list(text) },
    changed: { changes: list(fields<AnnouncedChange>({ topic: text, hash: uint, qos: qosLayout, ageMs: uint })) },
  }),
);

/** The encoding of a reply between brokers. */
export const replyLayout: Layout<PeerReply> = shortLived(
  fields<PeerReply>({ confirmed: list(uint), answers: list(response) }),
);
