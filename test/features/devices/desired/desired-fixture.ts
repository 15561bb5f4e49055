import { after } from '../../../../src/base/clock.ts';
import { readField } from '../../../../src/base/errors.ts';
import { bytesToText } from '../../../../src/base/text.ts';
import type { TransportMessage } from '../../../../src/features/devices/api/device.ts';
import { productsOf } from '../../../../src/features/devices/api/node-products.ts';
import type { ProductModel } from '../../../../src/features/devices/api/product.ts';
import { CheckedProduct } from '../../../../src/features/devices/models/checked-product.ts';
import { SimDevice, type SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import type { SimCluster } from '../../../../src/testing/sim-cluster.ts';

/** What a device does with a `write`. `forget`: it replies, and reports nothing. */
export type Manner = 'obey' | 'refuse' | 'forget' | 'ignore';

/** A device of the JSON protocol that remembers its writes. */
export class Thing extends SimDevice {
  readonly writes: unknown[] = [];
  manner: Manner = 'obey';
  answerMs = 20;

  static connect(fleet: SimFleet, node: string, name: string, manner: Manner = 'obey'): Thing {
    const thing = new Thing(fleet, fleet.cluster.node(node), name);
    thing.manner = manner;
    fleet.accept(node, thing);
    return thing.subscribe();
  }

  override async send({ payload }: TransportMessage): Promise<void> {
    const command: unknown = JSON.parse(bytesToText(payload));
    const [id, input] = [readField(command, 'id'), readField(command, 'input')];
    const { manner } = this;
    const { clock } = this.node.parts;
    this.writes.push(input);
    clock.setTimer(after(clock.now(), this.answerMs), () => {
      if (manner !== 'ignore') {
        this.publish('reply', manner === 'refuse' ? { id, error: 'too hot' } : { id, output: input });
      }
      if (manner === 'obey') this.publish('report', input);
    });
  }
}

/** Gives a product to each running node. */
export function addProduct(cluster: SimCluster, model: ProductModel): void {
  for (const node of cluster.running.map((name) => cluster.node(name))) {
    productsOf(node).add(new CheckedProduct(model, node.parts));
  }
}

/** The desired state of a device after some time, as the first running node sees it. */
export async function stateOf(cluster: SimCluster, device: string, afterMs = 2500): Promise<string | undefined> {
  await cluster.pass(afterMs);
  const [node = ''] = cluster.running;
  return (await cluster.settle(cluster.node(node).devices.get(device))).wanted?.state;
}
