/** Translates between the messages of OCPP 1.6 and the contract of a charger. */
import type { ProductSession } from 'scalebus';
import * as z from 'zod';
import type { charger } from './contracts.ts';
import type { OcppHandlers, OcppPeer } from './ocpp-peer.ts';

const sample = z.object({
  value: z.string(),
  measurand: z.string().default('Energy.Active.Import.Register'),
  unit: z.string().optional(),
  phase: z.string().optional(),
});

/** Checks the payload of a call before its handler gets it. */
function on<Shape extends z.ZodRawShape>(
  shape: Shape,
  handle: (payload: z.output<z.ZodObject<Shape>>) => Promise<object>,
): OcppHandlers[string] {
  return async (payload) => handle(z.object(shape).parse(payload));
}

/** The responses to the calls of a charger. Each is sent only when the cluster has what the charger has said. */
export function answerCharger(session: ProductSession<typeof charger>): OcppHandlers {
  return {
    BootNotification: on({ chargePointModel: z.string() }, async ({ chargePointModel }) => {
      await session.report({ model: chargePointModel });
      return { status: 'Accepted', currentTime: new Date(), interval: 300 };
    }),
    Heartbeat: async () => {
      await session.event('heartbeat');
      return { currentTime: new Date() };
    },
    Authorize: on({ idTag: z.string() }, async ({ idTag }) =>
      toTagInfo(await session.request('authorize', { card: idTag })),
    ),
    StatusNotification: on({ connectorId: z.int(), status: z.string(), errorCode: z.string() }, async (call) => {
      await session.event('status', { connector: call.connectorId, status: call.status, error: call.errorCode });
      return {};
    }),
    StartTransaction: on(
      { connectorId: z.int(), idTag: z.string(), meterStart: z.int(), timestamp: z.string() },
      async ({ connectorId: connector, idTag: card, meterStart: meterWh, timestamp: time }) => {
        const { transaction, isAccepted } = await session.request('start', { connector, card, meterWh, time });
        return { transactionId: transaction, ...toTagInfo(isAccepted) };
      },
    ),
    MeterValues: on(
      { connectorId: z.int(), meterValue: z.array(z.object({ timestamp: z.string(), sampledValue: z.array(sample) })) },
      async ({ connectorId, meterValue }) => {
        for (const { timestamp, sampledValue } of meterValue) {
          const energyWh = findValue(sampledValue, 'Energy.Active.Import.Register');
          const temperature = findValue(sampledValue, 'Temperature');
          // With an id, a reading that the charger repeats is stored once. Connectors often measure at the same time.
          await session.report({ energyWh, temperature }, { time: timestamp, id: `${connectorId} ${timestamp}` });
        }
        return {};
      },
    ),
    StopTransaction: on({ transactionId: z.int(), meterStop: z.int() }, async ({ transactionId, meterStop }) => {
      await session.request('stop', { transaction: transactionId, meterWh: meterStop });
      return {};
    }),
  };
}

/** Limits the current of the whole charger. */
export async function setChargingProfile(peer: OcppPeer, amperes: number, signal: AbortSignal): Promise<void> {
  const csChargingProfiles = {
    chargingProfileId: 1,
    stackLevel: 0,
    chargingProfilePurpose: 'ChargePointMaxProfile',
    chargingProfileKind: 'Absolute',
    chargingSchedule: {
      startSchedule: new Date(0),
      chargingRateUnit: 'A',
      chargingSchedulePeriod: [{ startPeriod: 0, limit: amperes }],
    },
  };
  const result = await peer.call('SetChargingProfile', { connectorId: 0, csChargingProfiles }, signal);
  const { status } = z.object({ status: z.string() }).parse(result);
  if (status !== 'Accepted') throw new Error(`the charger has responded with ${status}`);
}

function toTagInfo(isAccepted: boolean): object {
  return { idTagInfo: { status: isAccepted ? 'Accepted' : 'Invalid' } };
}

/** Finds the value of all phases together, in watt-hours or degrees Celsius. */
function findValue(samples: readonly z.output<typeof sample>[], measurand: string): number | undefined {
  const found = samples.find((one) => one.measurand === measurand && one.phase === undefined);
  if (found === undefined) return undefined;
  const value = Number(found.value);
  if (found.unit === 'kWh') return Math.round(value * 1000);
  if (found.unit === 'Fahrenheit') return (value - 32) / 1.8;
  return found.unit === 'K' ? value - 273.15 : value;
}
