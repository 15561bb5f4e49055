/** Compatibility with nodes of release 2ec91f2, which accept a command only as a request on the bus. */
import { AbortListener } from '../../../base/abort-listener.ts';
import { CancelSource } from '../../../base/cancel.ts';
import { commandTopic } from '../api/device-topic.ts';
import type { DeviceCommandOutcome } from '../api.ts';
import { failure, gatewayErrorToOutcome } from './command-outcome.ts';
import { nameToRef } from './device-name.ts';
import type { OutgoingCommand } from './device-record.ts';
import type { Holders } from './holders.ts';
import { notedHeader } from './note-command.ts';
import type { DirectoryContext } from './directory-context.ts';

/** Sends a command to the gateways on nodes of that release, if there are any. Never rejects. */
export async function requestOnBus(
  { context, holders }: { readonly context: DirectoryContext; readonly holders: Holders },
  name: string,
  order: OutgoingCommand,
  signal: AbortSignal | undefined,
): Promise<DeviceCommandOutcome> {
  const { input, timeoutMs, wait } = order;
  const cancel = new CancelSource();
  const abort = signal && new AbortListener(signal);
  abort?.start(() => cancel.cancel());
  try {
    const topic = commandTopic(nameToRef(name), order.name);
    if (!holders.hasOldResponder(topic)) return failure('offline', `no node has device ${name}`);
    // If the history is on, the caller records the command. The header tells the receiver not to record it again.
    const headers = context.notes.isOn ? { wait, [notedHeader]: '' } : { wait };
    const { value } = await context.bus.request(topic, input, { timeoutMs, cancel, headers });
    return wait === 'sent' ? { status: 'sent' } : { status: 'replied', output: value };
  } catch (error) {
    const outcome = gatewayErrorToOutcome(error);
    if (outcome.status !== 'failed') return outcome;
    // A request that times out does not show whether any node had the device.
    return outcome.reason === 'no-answer' ? failure('unknown-answer', outcome.message) : outcome;
  } finally {
    abort?.stop();
  }
}
