"""Stands for the command thingsboard-gateway."""
import offline

offline.keep_gateway_offline()

from thingsboard_gateway.tb_gateway import daemon

daemon()
