import type { Logger } from '../../../base/logger.js';
import type { Random } from '../../../base/random.js';
import type { Admission, Authenticate, DeviceClient, DeviceRef } from '../../devices/api/device.js';
import type { SessionFeatures, SessionOwner, SessionRequest } from '../../devices/api/session-owner.js';
import type { MqttCounters } from './mqtt-counters.js';

/** What the sessions of devices need. */
export interface DeviceSessionsDeps {
  readonly authenticate: Authenticate | undefined;
  /** Draws client ids for clients without one. */
  readonly random: Random;
  readonly logger: Logger;
  readonly counters: MqttCounters;
  /** Takes each admitted client. */
  readonly accept: (client: DeviceClient) => void;
}

/**
 * The session owner for device gateways. The program's hook decides who may connect. Sessions end with their connection, and a new connection takes the
 * client id over from an earlier one.
 */
export class DeviceSessions implements SessionOwner {
  readonly #deps: DeviceSessionsDeps;
  readonly #clients = new Map<string, DeviceClient>();

  constructor(deps: DeviceSessionsDeps) {
    this.#deps = deps;
  }

  onConnect(request: SessionRequest): void {
    const { authenticate } = this.#deps;
    if (authenticate === undefined) this.#admit(request, () => true);
    else void this.#ask(request, authenticate);
  }

  async #ask(request: SessionRequest, authenticate: Authenticate): Promise<void> {
    const { logger } = this.#deps;
    const { clientId, user, password, remote, certificate, cancel } = request;
    // A client that waited in the queue may have gone. That is known one step later than its bytes, and then the hook is not needed.
    await Promise.resolve();
    if (cancel.cancelled) return;
    let admission: Admission = { kind: 'refused', reason: 'unavailable' };
    try {
      const answer: unknown = await authenticate({ clientId, user, password, remote, certificate });
      if (isAdmission(answer)) admission = copyAdmission(answer);
      else logger.error('the authenticate hook returned neither an admission nor a refusal', { clientId, remote });
    } catch (error) {
      logger.error('the authenticate hook failed', { clientId, remote, error });
    }
    if (admission.kind === 'refused') request.refuse(admission);
    else this.#admit(request, this.#guard(admission.allows, request), admission.pass);
  }

  /** Calls the hook's `allows` for messages of devices. An error there must not end the process, so it counts as a no. */
  #guard(allows: (device: DeviceRef) => boolean, { clientId, remote }: SessionRequest): (device: DeviceRef) => boolean {
    return (device) => {
      const fields = { clientId, remote, device };
      try {
        const answer: unknown = allows(device);
        if (typeof answer === 'boolean') return answer;
        // A promise would count as a yes for every device.
        this.#deps.logger.error('`allows` of the authenticate hook must return true or false at once', fields);
      } catch (error) {
        this.#deps.logger.error('`allows` of the authenticate hook failed', { ...fields, error });
      }
      return false;
    };
  }

  #admit(request: SessionRequest, allows: (device: DeviceRef) => boolean, pass?: DeviceClient['pass']): void {
    // A client that has gone must not take the id of a connected one.
    if (request.cancel.cancelled) return;
    const { authenticate, counters, accept } = this.#deps;
    const clientId = request.clientId === '' ? this.#drawClientId() : request.clientId;
    // The secret of a product must not keep a device from its client id.
    const holdsId = pass?.enrol === undefined;
    const earlier = holdsId ? this.#clients.get(clientId) : undefined;
    // A verified user must not take over the client id of another one.
    if (earlier !== undefined && authenticate !== undefined && earlier.user !== request.user) {
      request.refuse({ reason: 'client-id-invalid' });
      return;
    }
    if (earlier !== undefined) {
      counters.takenOver += 1;
      earlier.close('taken-over');
    }
    const onEnded = (): void => {
      if (this.#clients.get(clientId) === client) this.#clients.delete(clientId);
    };
    const client = request.accept({ clientId, allows, pass, features, onEnded });
    if (client === undefined) return;
    if (holdsId) this.#clients.set(clientId, client);
    accept(client);
  }

  #drawClientId(): string {
    const { random } = this.#deps;
    for (;;) {
      const drawn = `auto-${random.below(0x1_0000_0000).toString(36)}${random.below(0x1_0000_0000).toString(36)}`;
      if (!this.#clients.has(drawn)) return drawn;
    }
  }
}

/** The hook may return the same object for the next client, with other values. */
function copyAdmission(answer: Admission): Admission {
  if (answer.kind === 'refused') return { kind: 'refused', reason: answer.reason };
  return { kind: 'admitted', allows: (device) => answer.allows(device), pass: answer.pass };
}

const features: SessionFeatures = { retain: false, sharedSubscriptions: false };

/** A hook in JavaScript can return anything, for example nothing for an unknown user. */
function isAdmission(answer: unknown): answer is Admission {
  if (typeof answer !== 'object' || answer === null || !('kind' in answer)) return false;
  if (answer.kind === 'admitted') return 'allows' in answer && typeof answer.allows === 'function';
  return answer.kind === 'refused' && 'reason' in answer && refusals.has(answer.reason);
}

const refusals: ReadonlySet<unknown> = new Set(['bad-credentials', 'not-authorized', 'unavailable']);
