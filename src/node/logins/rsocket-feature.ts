import { ClusterError } from '../../base/errors.ts';
import { defineFeature, type Feature, type FeatureHost } from '../../host/feature.ts';
import type { ResolvedNodeOptions } from '../options/node-options.ts';
import type { RsocketLogins } from './rsocket-logins.ts';

/** The feature that authenticates RSocket clients. It runs only with the option `rsocketAccounts`. */
export const rsocketLogins: Feature<RsocketLogins, unknown, ResolvedNodeOptions> = defineFeature({
  name: 'logins of RSocket clients',
  load: () => import('./rsocket-logins.ts'),
  onJoined: async (host: FeatureHost<ResolvedNodeOptions>) => {
    if (host.options.rsocketAccounts === true) await host.use(rsocketLogins);
  },
});

/**
 * Adds a `logIn` option through which the links call `rsocketLogins`. The feature is looked up at each login, because
 * the links start before it. Throws `invalid-options`.
 */
export function withRsocketLogins(options: ResolvedNodeOptions, getHost: () => FeatureHost): ResolvedNodeOptions {
  if (options.rsocketAccounts !== true) return options;
  if (options.authenticate !== undefined) {
    throw new ClusterError('invalid-options', 'option rsocketAccounts: give either this or authenticate, not both');
  }
  return {
    ...options,
    rsocketForwarding: options.rsocketForwarding ?? true,
    logIn: async (client) => {
      const host = getHost();
      const logins = host.state === 'running' ? host.find(rsocketLogins) : undefined;
      if (logins === undefined) throw new ClusterError('unavailable', `this node is ${host.state}: connect again`);
      return logins.logIn(client);
    },
  };
}
