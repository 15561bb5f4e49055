"""ThingsBoard's programs install packages and ask for updates by themselves, and have no option against it."""
import utils


def refuse_install(package, *_args, **_options):
    raise RuntimeError(f'{package} is missing from requirements.txt')


utils.install_package = refuse_install


def keep_gateway_offline():
    from thingsboard_gateway.tb_utility.tb_utility import TBUtility

    TBUtility.install_package = staticmethod(refuse_install)

    from thingsboard_gateway.tb_utility.tb_updater import TBUpdater

    TBUpdater.check_for_new_version = lambda _self: None
