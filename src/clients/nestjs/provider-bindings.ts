import type { DiscoveryService, HttpAdapterHost } from '@nestjs/core';
import type { ServiceRegistration } from '../../cluster/rpc/rpc-manager.ts';
import { ClusterError } from '../../base/errors.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { ClusterNode } from '../../node/cluster-node.ts';
import { type Binding, bindingsOf } from './decorators.ts';
import type { Enhancers, Handler, Target } from './enhancers.ts';
import { OpenRequests } from './open-requests.ts';

/**
 * Registers the providers and controllers of a NestJS application with the node, and ends their handlers at shutdown. A
 * *binding* is what one `@Subscribe`, `@Respond` or `@Serve` decorator declares. The methods of this class are called
 * during the lifecycle of the application.
 */
export class ProviderBindings {
  readonly #node: ClusterNode;
  readonly #discovery: DiscoveryService;
  readonly #enhancers: Enhancers;
  readonly #services: ServiceRegistration[] = [];
  readonly #http: Partial<HttpAdapterHost>;
  #requests: OpenRequests | undefined;

  constructor(node: ClusterNode, discovery: DiscoveryService, enhancers: Enhancers, http: HttpAdapterHost) {
    this.#http = http;
    this.#enhancers = enhancers;
    this.#node = node;
    this.#discovery = discovery;
  }

  /** Binds the handlers. All providers are initialized at this point, so they can take events and calls. */
  onApplicationBootstrap(): void {
    for (const [instance, module] of this.#findInstances()) {
      for (const binding of bindingsOf(instance.constructor)) this.#bind({ instance, module }, binding);
    }
    // An application without HTTP has no adapter.
    const server = this.#http.httpAdapter?.getHttpServer();
    if (server !== undefined && this.#services.length > 0) this.#requests = new OpenRequests(server);
  }

  /**
   * Ends the handlers before any provider is destroyed. The node keeps running, because open HTTP requests may still
   * use it.
   */
  async endHandlers(): Promise<void> {
    if (this.#node.state === 'stopping') {
      await this.#node.stop();
      return;
    }
    // The host is the internal object that starts and stops the node's features. This separately bundled entry cannot
    // import its getter, `hostOf`, so it reads the same symbol.
    const host: FeatureHost | undefined = Reflect.get(this.#node.parts, Symbol.for('scalebus.host'));
    if (!this.#isRunning() || host === undefined) return;
    this.#requests?.end(host);
    await host.endHandlers();
  }

  /**
   * Stops the services. NestJS destroys this global module last, so until then the hooks of other providers can call
   * the services of their own application.
   */
  onModuleDestroy(): void {
    if (!this.#isRunning()) return;
    for (const service of this.#services) service.stop();
  }

  async onApplicationShutdown(): Promise<void> {
    await this.#node.stop();
  }

  #isRunning(): boolean {
    return this.#node.state === 'running';
  }

  /**
   * Finds the instances that have bindings. An alias of a provider has the same instance, which must be bound only
   * once.
   */
  #findInstances(): Map<object, Target['module']> {
    const instances = new Map<object, Target['module']>();
    for (const wrapper of [...this.#discovery.getProviders(), ...this.#discovery.getControllers()]) {
      const instance: unknown = wrapper.instance;
      if (typeof instance !== 'object' || typeof instance?.constructor !== 'function') continue;
      if (bindingsOf(instance.constructor).length === 0) continue;
      if (wrapper.isTransient || !wrapper.isDependencyTreeStatic()) {
        const text = `${instance.constructor.name} handles events or calls, so give it and its dependencies the default scope`;
        throw new ClusterError('invalid-options', text);
      }
      // Prefer the module that declares the class over one that only has an alias.
      if (!instances.has(instance) || wrapper.metatype === instance.constructor) instances.set(instance, wrapper.host);
    }
    return instances;
  }

  #bind(provider: Pick<Target, 'instance' | 'module'>, binding: Binding): void {
    const toTarget = (name: Target['name'], form: Target['form']): Target => ({
      ...provider,
      name,
      form,
      method: methodOf(provider.instance, name),
    });
    const { bus, rpc } = this.#node;
    if (binding.kind === 'serve') {
      const handlers = Object.entries(binding.contract.methods).map(([name, { kind }]) => [
        name,
        this.#enhancers.wrap(toTarget(name, kind === 'stream' || kind === 'channel' ? 'items' : 'call')),
      ]);
      this.#services.push(rpc.register(binding.contract, Object.fromEntries(handlers), binding.options));
      return;
    }
    const target = toTarget(binding.method, binding.kind === 'subscribe' ? 'event' : 'request');
    const handler = this.#enhancers.wrap(target);
    const { options } = binding;
    if (binding.event === undefined) bus[binding.kind](binding.patterns, handler, options);
    else binding.event.subscribe(bus, handler, options);
  }
}

function methodOf(instance: object, name: string | symbol): Handler {
  const method: Handler | undefined = Reflect.get(instance, name);
  if (typeof method === 'function') return method;
  throw new ClusterError('invalid-options', `${instance.constructor.name} needs the method ${String(name)}`);
}
