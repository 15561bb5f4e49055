"""A Modbus TCP device of pymodbus, on the loopback port that the first argument names."""
import sys

from pymodbus.datastore import ModbusSequentialDataBlock as Block
from pymodbus.datastore import ModbusServerContext, ModbusSlaveContext
from pymodbus.server import StartTcpServer

unit = ModbusSlaveContext(
    ir=Block(0, [0x4366, 0x199A]),
    hr=Block(0, [100] * 16),
    co=Block(0, [False] * 16),
    di=Block(0, [False] * 9 + [True]),
    zero_mode=True,
)
StartTcpServer(context=ModbusServerContext(slaves={1: unit}, single=False), address=("127.0.0.1", int(sys.argv[1])))
