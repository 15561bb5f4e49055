import { withoutUndefined } from '../../../base/option-checks.ts';
import type { Claim } from '../machine/presence.ts';
import type { DeviceCommandOutcome } from '../api.ts';
import { callErrorToOutcome, failure, isUnreachable } from './command-outcome.ts';
import { traceCommand } from './command-spans.ts';
import type { OutgoingCommand } from './device-record.ts';
import type { Holders } from './holders.ts';
import type { DirectoryContext } from './directory-context.ts';

/**
 * Routes a command to the node to which its device is connected, called its holder. Another node is tried only if the
 * command was definitely not sent. No method rejects.
 */
export class CommandSender {
  readonly #context: DirectoryContext;
  readonly #holders: Holders;

  constructor(context: DirectoryContext, holders: Holders) {
    this.#context = context;
    this.#holders = holders;
  }

  /**
   * Sends a command to a device. It tries the holder that the record names, then any node that can reach the device
   * through a server, and then the holder that the nodes themselves report.
   *
   * @param claim - The part of the device's record that says where it is connected. It has a `session` only while the
   * device is connected.
   */
  async send(
    name: string,
    claim: Claim | undefined,
    order: OutgoingCommand,
    signal?: AbortSignal,
  ): Promise<DeviceCommandOutcome> {
    const holder = claim?.session === undefined ? undefined : claim.node;
    const holderOutcome = holder === undefined ? undefined : await this.sendTo(holder, name, order, signal);
    if (holderOutcome !== undefined && !isUnreachable(holderOutcome)) return holderOutcome;
    const relayed = holderOutcome && (await this.#sendThroughServer(name, claim, order, signal));
    if (relayed !== undefined) return relayed;
    // The record may be slightly stale, so query the nodes themselves.
    const currentHolder = await this.#holders.find(name);
    const retryOutcome =
      currentHolder === undefined ? undefined : await this.sendTo(currentHolder, name, order, signal);
    return (
      retryOutcome ??
      holderOutcome ??
      (claim ? explainAbsence(name, claim) : failure('offline', `no node has device ${name}`))
    );
  }

  /** Sends a command through one node. Resolves with `undefined` if that node does not hold the device. */
  sendTo(
    node: string,
    name: string,
    order: OutgoingCommand,
    signal?: AbortSignal,
  ): Promise<DeviceCommandOutcome | undefined> {
    return traceCommand(this.#context.bus.tracing, { kind: 'client', name, order }, (traced) =>
      this.#holders.command(node, name, traced, signal).catch(callErrorToOutcome),
    );
  }

  /**
   * Tries each node in turn for a device that talks through a server, such as another broker, because that server may
   * have reconnected to any node.
   */
  async #sendThroughServer(
    name: string,
    claim: Claim | undefined,
    order: OutgoingCommand,
    signal: AbortSignal | undefined,
  ): Promise<DeviceCommandOutcome | undefined> {
    // The record has a `topic` only for such a device.
    if (claim?.topic === undefined) return undefined;
    const { topic, clientId, via } = claim;
    const route = withoutUndefined({ topic, clientId, via });
    for (const node of this.#holders.listNodes()) {
      const outcome = await this.#holders.relay(node, { name, order, route }, signal).catch(callErrorToOutcome);
      if (outcome !== undefined && !isUnreachable(outcome)) return outcome;
    }
    return undefined;
  }
}

export function explainAbsence(name: string, { state, reason, edge, session }: Claim): DeviceCommandOutcome {
  if (session !== undefined) return failure('offline', `device ${name} has just disconnected`);
  if (state === 'unknown') {
    return failure('unreachable', `device ${name} is behind edge ${edge}, which is not connected`);
  }
  return failure(state === 'silent' ? state : 'offline', `device ${name} is ${state} (${reason})`);
}
