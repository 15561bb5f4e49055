import { isEdgeInstance } from '../../cluster/rpc/edge-instance.ts';
import { satisfiesVersion } from '../../cluster/rpc/machine/versions.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { RpcApi, ServiceDescription } from '../../cluster/rpc/api.ts';
import type { CallMessage } from './call-message.ts';
import { MadeCalls } from './made-calls.ts';
import { ServedCalls } from './served-calls.ts';
import type { Principal } from '../../cluster/access/principal.ts';
import { isSystemService } from '../../cluster/access/system-names.ts';
import type { EdgeQuotas } from './limits/edge-quotas.ts';

export interface CallLinkParts {
  readonly rpc: RpcApi;
  /** The edge's principal, on the hub side. It is undefined on the edge side, because an edge trusts its hub. */
  readonly principal: Principal | undefined;
  /** Quotas of the edge. Set only on the hub side. */
  readonly quotas?: EdgeQuotas | undefined;
  /** Registers a service of the other side in this cluster. Returns a function that unregisters it. */
  readonly register: (service: ServiceDescription, calls: MadeCalls) => Unlisten;
  readonly send: (message: CallMessage) => void;
}

/** A service of the other side that can be called here. */
interface RegisteredService {
  /** JSON of the service description, used to detect changes. */
  readonly text: string;
  readonly unregister: Unlisten;
}

/**
 * Lets an edge (a remote node or cluster) and its hub call each other's services. Each side runs one instance. It sends
 * the other side the list of services that it may call, and registers that side's services as proxies in its own
 * cluster. `MadeCalls` tracks the outgoing calls, and `ServedCalls` runs the incoming ones. The hub checks both
 * directions against the permissions of the edge's account (its principal).
 */
export class CallLink {
  readonly #parts: CallLinkParts;
  readonly #outgoingCalls: MadeCalls;
  readonly #incomingCalls: ServedCalls;
  readonly #registered = new Map<string, RegisteredService>();
  readonly #unlisten: Unlisten;
  /** JSON of the service list that was last sent to the other side. */
  #lastOfferJson = '[]';
  #isStopped = false;

  constructor(parts: CallLinkParts) {
    this.#parts = parts;
    const { rpc, send, principal } = parts;
    this.#outgoingCalls = new MadeCalls(send);
    this.#incomingCalls = new ServedCalls({
      rpc,
      send,
      quotas: parts.quotas,
      isForEdge: principal !== undefined,
      edge: principal?.name,
      isAllowed: (service) => this.#mayCross('call', service),
    });
    this.#unlisten = rpc.listen(() => this.#sendServiceList());
    this.#sendServiceList();
  }

  /** Handles a message from the other side. */
  receive(message: CallMessage): void {
    switch (message.kind) {
      case 'services':
        // Buffered messages are still read after `stop`, and nothing would unregister these services.
        if (!this.#isStopped) this.#syncProxies(message.services);
        break;
      case 'call':
        void this.#incomingCalls.serve(message);
        break;
      case 'credit':
        this.#incomingCalls.addCredit(message.id, message.count);
        break;
      case 'cancel':
        this.#incomingCalls.cancel(message.id);
        break;
      case 'answer':
      case 'item':
      case 'end':
      case 'refusal':
        this.#outgoingCalls.receive(message);
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#unlisten();
    this.#syncProxies([]);
    this.#outgoingCalls.stop();
    this.#incomingCalls.stop();
  }

  /**
   * Whether the other side may call this service here (`call`), or provide it to this cluster (`serve`). An edge allows
   * everything except system services.
   */
  #mayCross(permission: 'call' | 'serve', service: string): boolean {
    return this.#parts.principal?.allows(permission, service) ?? !isSystemService(service);
  }

  /**
   * Sends the list of services that the other side may call, if it has changed. Services that come from an edge link
   * are not passed on. Of two compatible versions, the newer one is offered, because it serves the callers of both.
   */
  #sendServiceList(): void {
    const services = new Map<string, ServiceDescription>();
    for (const instance of this.#parts.rpc.instances()) {
      const { service } = instance;
      if (isEdgeInstance(instance) || !this.#mayCross('call', service.name)) continue;
      const offered = services.get(service.name)?.version ?? service.version;
      if (offered === service.version || !satisfiesVersion(offered, service.version)) {
        services.set(service.name, service);
      }
    }
    const list = [...services.values()].toSorted((left, right) => (left.name < right.name ? -1 : 1));
    const text = JSON.stringify(list);
    if (text === this.#lastOfferJson) return;
    this.#lastOfferJson = text;
    this.#parts.send({ kind: 'services', services: list });
  }

  /** Registers and unregisters proxies, so that they match the other side's services that are allowed here. */
  #syncProxies(services: readonly ServiceDescription[]): void {
    const { register } = this.#parts;
    const allowed = new Map(services.filter(({ name }) => this.#mayCross('serve', name)).map((one) => [one.name, one]));
    for (const [name, { text, unregister }] of this.#registered) {
      if (text === JSON.stringify(allowed.get(name))) continue;
      unregister();
      this.#registered.delete(name);
    }
    for (const [name, service] of allowed) {
      if (this.#registered.has(name)) continue;
      this.#registered.set(name, { text: JSON.stringify(service), unregister: register(service, this.#outgoingCalls) });
    }
  }
}
