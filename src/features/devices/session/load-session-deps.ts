import { forkNext } from '../../../base/random.ts';
import { textToBytes } from '../../../base/text.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';
import { guessesOf } from '../../../host/node-guesses.ts';
import { usageOf } from '../../../host/node-usage.ts';
import { nodeSinksOf } from '../../../state/sinks/api/node-sinks-of.ts';
import { deviceRevocationsOf, loadDevices } from '../api/directory.ts';
import { historyNotesOf } from '../api/history-notes.ts';
import { productsOf } from '../api/node-products.ts';
import type { LoginResult } from '../directory/device-logins.ts';
import type { NodeDevices } from '../directory/node-devices.ts';
import type { CheckLogin } from './inbox-deps.ts';
import { requestHandlersOf } from './request-handlers.ts';
import type { SessionDeps } from './session-hub.ts';
import { SessionTable } from './session-table.ts';

/** Starts what a hub of sessions needs on its node. Rejects if the node must not serve devices. */
export async function loadSessionDeps(node: HostNode): Promise<SessionDeps> {
  const devices = await loadDevices(node);
  await nodeSinksOf(node).prepareForClients();
  const { clock, random, logger } = node.parts;
  return {
    bus: node.bus,
    durablePublisher: nodeSinksOf(node),
    // All hubs of a node share one table, so that a device has one session, whatever transport it uses.
    sessions: hostOf(node).keep('sessions of devices', () => new SessionTable()),
    clock,
    random: forkNext(random, 'gateway'),
    logger,
    host: devices.host,
    login: createLoginCheck(node, devices),
    ...requestHandlersOf(node, devices),
    revocations: deviceRevocationsOf(node),
    products: productsOf(node),
    history: historyNotesOf(node),
    usage: usageOf(node),
  };
}

/** A login with a secret or a signature goes through the node's protection against password guessing. */
function createLoginCheck(node: HostNode, devices: NodeDevices): CheckLogin {
  return async (login, { remote }) => {
    const { device, secret, verify } = login;
    if ((secret ?? verify) === undefined) return devices.login(login);
    const bytes = secret === undefined || verify !== undefined ? undefined : textToBytes(secret);
    const attempt = { way: 'devices', remote, account: `${device.product}/${device.id}`, secret: bytes } as const;
    return guessesOf(node).guard<LoginResult>(attempt, () => devices.login(login), {
      isSecretCorrect: ({ verdict }) => (verdict === 'unavailable' ? undefined : verdict === 'admitted'),
      // The result of an attempt that is throttled.
      held: () => ({ verdict: 'unavailable' }),
    });
  };
}
