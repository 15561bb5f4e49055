import { withoutUndefined } from '../../../base/option-checks.js';
import type { Claim } from '../machine/presence.js';
import type { DeviceCommandOutcome } from '../api.js';
import { callErrorToOutcome, failure, isUnreachable } from './command-outcome.js';
import { traceCommand } from './command-spans.js';
import type { Order } from './device-record.js';
import type { Holders } from './holders.js';
import type { DirectoryContext } from './directory-context.js';
import { requestOnBus } from './legacy-commands.js';

/** Brings a command to the node that has its device. It tries another node only if the command surely was not sent. Nothing here rejects. */
export class CommandSender {
  readonly #context: DirectoryContext;
  readonly #holders: Holders;

  constructor(context: DirectoryContext, holders: Holders) {
    this.#context = context;
    this.#holders = holders;
  }

  /** `claim` is what the device's record says. */
  async send(
    name: string,
    claim: Claim | undefined,
    order: Order,
    signal?: AbortSignal,
  ): Promise<DeviceCommandOutcome> {
    const holder = claim?.session === undefined ? undefined : claim.node;
    if (holder !== undefined && claim?.isOld === true) return this.#request(name, order, signal);
    const first = holder === undefined ? undefined : await this.sendTo(holder, name, order, signal);
    if (first !== undefined && !isUnreachable(first)) return first;
    const relayed = first && (await this.#relay(name, claim, order, signal));
    if (relayed !== undefined) return relayed;
    // The record may be a moment behind.
    const found = await this.#holders.find(name);
    const second = found === undefined ? undefined : await this.sendTo(found, name, order, signal);
    // An old node does not tell which devices it had before the first new node came.
    return second ?? first ?? (claim === undefined ? this.#request(name, order, signal) : explainAbsence(name, claim));
  }

  sendTo(node: string, name: string, order: Order, signal?: AbortSignal): Promise<DeviceCommandOutcome | undefined> {
    return traceCommand(this.#context.bus.tracing, { kind: 'client', name, order }, (traced) =>
      this.#holders.command(node, name, traced, signal).catch(callErrorToOutcome),
    );
  }

  /** The server of the device may have connected again, to any node. */
  async #relay(
    name: string,
    claim: Claim | undefined,
    order: Order,
    signal: AbortSignal | undefined,
  ): Promise<DeviceCommandOutcome | undefined> {
    if (claim?.topic === undefined) return undefined;
    const { topic, clientId, via } = claim;
    const route = withoutUndefined({ topic, clientId, via });
    for (const node of this.#holders.listRelays()) {
      const outcome = await this.#holders.relay(node, { name, order, route }, signal).catch(callErrorToOutcome);
      if (outcome !== undefined && !isUnreachable(outcome)) return outcome;
    }
    return undefined;
  }

  #request(name: string, order: Order, signal: AbortSignal | undefined): Promise<DeviceCommandOutcome> {
    return requestOnBus({ context: this.#context, holders: this.#holders }, name, order, signal);
  }
}

function explainAbsence(name: string, { state, reason, edge, session }: Claim): DeviceCommandOutcome {
  if (session !== undefined) return failure('offline', `device ${name} has just disconnected`);
  if (state === 'unknown') {
    return failure('unreachable', `device ${name} is behind edge ${edge}, which is not connected`);
  }
  return failure(state === 'silent' ? state : 'offline', `device ${name} is ${state} (${reason})`);
}
