"""The OPC UA server of the page: opcua_server.py PORT."""
import asyncio
import sys

from asyncua import Server, ua, uamethod


async def main():
    server = Server()
    await server.init()
    server.set_endpoint(f'opc.tcp://127.0.0.1:{sys.argv[1]}')
    server.set_security_policy([ua.SecurityPolicyType.NoSecurity])
    space = await server.register_namespace('urn:press')
    press = await server.nodes.objects.add_object(space, 'Press')
    pressure = await press.add_variable(space, 'Pressure', 4.5)
    await (await press.add_variable(space, 'Speed', 10)).set_writable()

    @uamethod
    async def vent(_parent):
        await pressure.write_value(0.5)
        return True

    await press.add_method(space, 'vent', vent, [], [ua.VariantType.Boolean])
    async with server:
        print('OPC UA is ready', flush=True)
        await asyncio.Event().wait()


asyncio.run(main())
