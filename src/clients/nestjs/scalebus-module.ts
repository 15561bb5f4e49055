import type { DynamicModule, FactoryProvider, ModuleMetadata } from '@nestjs/common';
import {
  DiscoveryModule,
  DiscoveryService,
  ExternalContextCreator,
  HttpAdapterHost,
  ModulesContainer,
} from '@nestjs/core';
import type { ServiceContract } from '../../cluster/rpc/contract.ts';
import type { ClientOptions } from '../../cluster/rpc/rpc-manager.ts';
import type { Given } from '../../config/field.ts';
import { boolean, callback, choice, data, having } from '../../config/kinds.ts';
import { methodOptions } from '../../config/method-options.ts';
import type { ClusterNode } from '../../node/cluster-node.ts';
import { createNode } from '../../node/create-node.ts';
import type { NodeOptions } from '../../node/options/node-options.ts';
import { clientToken, nodeToken } from './decorators.ts';
import { Enhancers } from './enhancers.ts';
import { ProviderBindings } from './provider-bindings.ts';

const rootOptions = methodOptions({
  /**
   * Confirms that the guards, interceptors, pipes and exception filters of handlers are meant for them.
   * @defaultValue they run too, but those of controllers are logged at startup
   */
  enhancers: choice([true], { expected: "true or nothing; let an enhancer for HTTP pass when getType() is 'rpc'" }),
  /** Global guards, interceptors, pipes and exception filters run for the handlers too. They must not expect HTTP. */
  globalEnhancers: boolean({ defaultValue: false }),
});

/** NestJS checks `imports` and `inject` itself. */
const asyncOptions = methodOptions({
  ...rootOptions.shape,
  imports: data(),
  inject: data(),
  useFactory: having(callback(), { required: true }),
});

/** Options of the module itself. */
export interface ScalebusModuleOptions extends Given<typeof rootOptions> {}

/** Options of `forRootAsync`: a factory for the node's options, and what it needs. */
export type ScalebusAsyncOptions = ScalebusModuleOptions &
  Pick<ModuleMetadata, 'imports'> &
  Pick<FactoryProvider<NodeOptions | ClusterNode>, 'inject' | 'useFactory'>;

const optionsToken = 'scalebus:options';

// oxlint-disable-next-line typescript/no-extraneous-class -- NestJS identifies a module by its class
class ScalebusDrainModule {}

/**
 * A module that ends the handlers before any provider is destroyed. NestJS destroys modules in order of their distance
 * from the root, and global ones last, so a distance of -1 puts this one before the root.
 */
const drainModule: DynamicModule = {
  module: ScalebusDrainModule,
  providers: [
    {
      provide: 'scalebus:drain',
      inject: [ModulesContainer, ProviderBindings],
      useFactory: (modules: ModulesContainer, bindings: ProviderBindings) => {
        for (const one of modules.values()) if (one.metatype === ScalebusDrainModule) one.distance = -1;
        return { onModuleDestroy: () => bindings.endHandlers() };
      },
    },
  ],
};

/** Makes a NestJS application a node of the cluster. The node starts and stops with the application. */
// oxlint-disable-next-line typescript/no-extraneous-class -- NestJS identifies a module by its class
export class ScalebusModule {
  /** Import this once, in the root module. It takes the options of `createNode`, or a node such as a simulated one. */
  static forRoot(options: NodeOptions | ClusterNode, moduleOptions: ScalebusModuleOptions = {}): DynamicModule {
    return this.forRootAsync({
      ...rootOptions.read('ScalebusModule.forRoot', moduleOptions),
      useFactory: () => options,
    });
  }

  /** Like `forRoot`, with options that come from other providers. */
  static forRootAsync(options: ScalebusAsyncOptions): DynamicModule {
    const { enhancers, globalEnhancers } = asyncOptions.read('ScalebusModule.forRootAsync', options);
    const { imports = [], inject = [], useFactory } = options;
    return {
      module: this,
      global: true,
      imports: [DiscoveryModule, drainModule, ...imports],
      providers: [
        { provide: optionsToken, inject, useFactory },
        { provide: nodeToken, inject: [optionsToken], useFactory: startNode },
        {
          provide: ProviderBindings,
          inject: [nodeToken, DiscoveryService, ExternalContextCreator, HttpAdapterHost],
          useFactory: (
            node: ClusterNode,
            discovery: DiscoveryService,
            creator: ExternalContextCreator,
            http: HttpAdapterHost,
          ) => new ProviderBindings(node, discovery, new Enhancers(creator, globalEnhancers, enhancers === true), http),
        },
      ],
      exports: [nodeToken, ProviderBindings],
    };
  }

  /** Provides the client of a contract, for `@InjectClient(contract)`. */
  static forClient(contract: ServiceContract, options: ClientOptions = {}): DynamicModule {
    const provide = clientToken(contract);
    const useFactory = (node: ClusterNode): object => node.rpc.client(contract, options);
    return { module: this, providers: [{ provide, inject: [nodeToken], useFactory }], exports: [provide] };
  }
}

async function startNode(optionsOrNode: NodeOptions | ClusterNode): Promise<ClusterNode> {
  const node = 'start' in optionsOrNode ? optionsOrNode : createNode(optionsOrNode);
  if (node.state !== 'running') await node.start();
  return node;
}
