"""A Modbus device of pymodbus. The first argument is a loopback port, or the path of a serial line. A second one, `rtu`, puts RTU frames on TCP."""
import asyncio
import sys

from pymodbus.datastore import ModbusSequentialDataBlock as Block
from pymodbus.datastore import ModbusServerContext, ModbusSlaveContext
from pymodbus.server import StartTcpServer
from pymodbus.server.async_io import ModbusSerialServer
from pymodbus.transaction import ModbusRtuFramer, ModbusSocketFramer

unit = ModbusSlaveContext(
    ir=Block(0, [0x4366, 0x199A]),
    hr=Block(0, [100] * 16),
    co=Block(0, [False] * 16),
    di=Block(0, [False] * 9 + [True]),
    zero_mode=True,
)
context = ModbusServerContext(slaves={1: unit}, single=False)


async def serve_line(path):
    server = ModbusSerialServer(context, ModbusRtuFramer, port=path, baudrate=9600)
    await server.start()
    await asyncio.Event().wait()


if sys.argv[1].isdigit():
    framer = ModbusRtuFramer if sys.argv[2:] == ["rtu"] else ModbusSocketFramer
    StartTcpServer(context=context, framer=framer, address=("127.0.0.1", int(sys.argv[1])))
else:
    asyncio.run(serve_line(sys.argv[1]))
