import { silentLogger } from '../../../../../src/base/logger.ts';
import { ComponentContext } from '../../../../../src/features/devices/network/clients/component-context.ts';
import { createComponent } from '../../../../../src/features/devices/listeners/create-component.ts';
import { defaultLimits, planListener } from '../../../../../src/features/devices/listeners/listener-plan.ts';
import { checkNetworkComponent } from '../../../../../src/testing/conformance/network-component.ts';
import { simulatedWaiter } from '../../../../testing/simulated-waiter.ts';
import { Site } from './site.ts';
import { connect, hasConnections, speeches } from './speeches.ts';

describe('the transports of listeners', function suite() {
  this.timeout(120_000);
  let site: Site;
  before(async () => {
    site = await Site.open();
  });

  const create = (scheme: string) => {
    const node = site.node('a');
    const plan = planListener({ listen: `${scheme}://a:7000`, insecure: true });
    const context = new ComponentContext(
      { ...node.parts, logger: silentLogger },
      {
        ...defaultLimits,
        messageBytesMax: 500,
        paused: false,
        hasTopics: true,
        authenticate: undefined,
        decode: () => [],
      },
    );
    return createComponent({
      node,
      name: undefined,
      plan,
      context,
      connections: node.parts.deviceConnections,
      protocol: plan.protocol,
    });
  };

  for (const scheme of Object.keys(speeches)) {
    const make = async () => {
      const component = await create(scheme);
      return {
        ...simulatedWaiter(site.simulator),
        component,
        rival: await create(scheme),
        connect: () => connect(site, scheme),
        stop: () => site.settle(component.stop()),
      };
    };
    checkNetworkComponent({ describe, it }, scheme, make, {
      lacks: ['client-ids', 'subscriptions', ...(hasConnections(scheme) ? [] : (['connections'] as const))],
    });
  }
});
