import { EndRig } from '../connectors/connector-rig.ts';
import { FakeRocketmq } from '../connectors/fake-rocketmq.ts';
import { checkContract } from './contract.ts';

describe('a bridge to a fake RocketMQ proxy @slow', () => {
  const rig = new EndRig();
  const topics = { first: 'readings', second: 'plain' };

  checkContract('rocketmq grpc', rig, async () => {
    const proxy = new FakeRocketmq();
    await proxy.start();
    rig.onEnd(() => proxy.kill());
    proxy.failing = 'poison';
    const isAt = (index: number, topic: string): boolean => proxy.messages[index]?.getTopic()?.getName() === topic;
    return {
      fields: { server: `rocketmq://127.0.0.1:${proxy.port}` },
      forward: (place) => ({ remote_topic: topics[place] }),
      stored: (place) =>
        Promise.resolve(proxy.records.filter((_, at) => isAt(at, topics[place])).map(({ value }) => value)),
      poison: 'poison',
      refuse: (isRefusing) => (proxy.failing = isRefusing ? '' : undefined),
      refusal: /the message is illegal/,
      stall: (isStalled) => (proxy.isHanging = isStalled),
      kill: () => proxy.kill(),
      start: () => proxy.start(),
    };
  });
});
