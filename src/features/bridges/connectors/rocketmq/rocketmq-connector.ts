import type { BridgeEnd } from '../../api/bridge.ts';

/** The connector for RocketMQ, which has two protocols. The URL scheme selects either name servers or a gRPC proxy. */
export const rocketmqConnector: BridgeEnd = {
  async configure(plan) {
    const classic = plan.urls.filter((url) => url.startsWith('rocketmq-namesrv:'));
    if (classic.length === plan.urls.length) {
      return (await import('./classic/classic-connector.ts')).classicConnector.configure(plan);
    }
    if (classic.length > 0) throw plan.settings.fault('server', 'give only name servers, or only proxies');
    if (plan.subscriptions.length > 0) {
      throw plan.settings.fault(
        'subscription',
        'through the proxy a bridge only sends: give the name servers, as rocketmq-namesrv://HOST:9876',
      );
    }
    return (await import('./proxy-connector.ts')).proxyConnector.configure(plan);
  },
};
