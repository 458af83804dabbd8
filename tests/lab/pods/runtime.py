"""A minimal container runtime. Its one argument is the container's description in JSON, from kubelet.py.

The container has its pod's network, its own processes and mounts, and no capabilities. It gets its user ID from a user
namespace, so the lab needs no privileges. As a result, all mounted files seem to belong to the container's user.
"""

import ctypes
import json
import os
import shutil
import signal
import sys

# From <sched.h>, <sys/mount.h> and <sys/prctl.h>.
CLONE_NEWNS, CLONE_NEWUTS, CLONE_NEWUSER, CLONE_NEWPID = 0x20000, 0x4000000, 0x10000000, 0x20000000
MS_RDONLY, MS_REMOUNT, MS_BIND, MS_REC = 0x1, 0x20, 0x1000, 0x4000
PR_SET_PDEATHSIG = 1

LIBC = ctypes.CDLL(None, use_errno=True)


def main():
    container = json.loads(sys.argv[1])
    enter_namespaces(container)

    # Only a child is inside the new PID namespace. It dies with this process, which passes SIGTERM on to it.
    child = os.fork()
    if child != 0:
        signal.signal(signal.SIGTERM, lambda *_: os.kill(child, signal.SIGTERM))
        _, status = os.waitpid(child, 0)
        sys.exit(os.waitstatus_to_exitcode(status))

    call("prctl", PR_SET_PDEATHSIG, signal.SIGKILL)
    call("sethostname", container["hostname"], len(container["hostname"]))
    enter_root(container)

    # Python ignores this signal, and the program would inherit that.
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)

    # os.execvpe would import a module, which the new root may not have.
    command = container["command"]
    environment = container["environment"]
    os.execve(shutil.which(command[0], path=environment["PATH"]) or command[0], command, environment)


def enter_namespaces(container):
    call("setns", os.open(container["network"], os.O_RDONLY), 0)
    call("unshare", CLONE_NEWUSER | CLONE_NEWNS | CLONE_NEWUTS | CLONE_NEWPID)

    identity = {"setgroups": "deny", "uid_map": f"{container['user']} 0 1", "gid_map": f"{container['group']} 0 1"}
    for name, text in identity.items():
        with open(f"/proc/self/{name}", "w") as file:
            file.write(text)


def enter_root(container):
    root = container["root"]
    call("mount", "tmpfs", root, "tmpfs", 0, "mode=755")
    os.mkdir(f"{root}/tmp")
    os.mkdir(f"{root}/proc")
    call("mount", "proc", f"{root}/proc", "proc", 0, None)

    # A directory has to be mounted before anything inside it.
    for target, source in sorted(container["mounts"].items()):
        bind(source, root + target)

    if container["is_read_only"]:
        call("mount", None, root, None, MS_REMOUNT | MS_RDONLY, None)

    os.chroot(root)
    os.chdir("/")


def bind(source, target):
    if os.path.isdir(source):
        os.makedirs(target, exist_ok=True)
    elif not os.path.exists(target):
        os.makedirs(os.path.dirname(target), exist_ok=True)
        open(target, "x").close()

    call("mount", source, target, None, MS_BIND | MS_REC, None)


def call(function, *arguments):
    values = [argument.encode() if isinstance(argument, str) else argument for argument in arguments]
    if getattr(LIBC, function)(*values) != 0:
        error = ctypes.get_errno()
        raise OSError(error, f"{function}{arguments}: {os.strerror(error)}")


main()
