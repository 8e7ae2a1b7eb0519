"""Installs the `fs` binary among Python's scripts.

It uses the binary in this directory, or else builds one from the enclosing Go source tree.
"""

import os
import pathlib
import shutil
import subprocess

from setuptools import Distribution, setup
from setuptools.command.bdist_wheel import bdist_wheel

from distutils.command.build_scripts import build_scripts  # provided by setuptools

HERE = pathlib.Path(__file__).resolve().parent
SOURCE = pathlib.Path(os.environ.get("REDOUBT_SOURCE", HERE.parent.parent))


def linker_flags() -> str:
    """Stamps fs as `make build` does, because Go recognizes a release only by its tag."""
    if os.name != "posix" or not shutil.which("bash"):
        return "-s -w"
    version = subprocess.check_output(["bash", ".ci/version"], cwd=SOURCE, text=True).strip()
    module = subprocess.check_output(["go", "list", "-m"], cwd=SOURCE, text=True).strip()
    return f"-s -w -X {module}/internal/version.linkerVersion={version}"


class Program(build_scripts):
    def run(self):
        target = pathlib.Path(self.build_dir).resolve()
        target.mkdir(parents=True, exist_ok=True)
        made = [p for p in (HERE / "fs", HERE / "fs.exe") if p.exists()]
        if made:
            shutil.copy(made[0], target)
        elif "REDOUBT_FS" not in os.environ and shutil.which("go") and (SOURCE / "cmd" / "fs").is_dir():
            print("building fs with Go: some minutes, the first time", flush=True)
            subprocess.run(["go", "build", f"-ldflags={linker_flags()}", "-o", f"{target}{os.sep}", "./cmd/fs"], cwd=SOURCE, check=True)
        # Without a bundled binary, the package searches for one when a cluster starts.

    def get_source_files(self):
        return []


class Wheel(bdist_wheel):
    def get_tag(self):  # any Python 3 will do, but only this platform
        return "py3", "none", os.environ.get("REDOUBT_PLATFORM") or super().get_tag()[2]


class Platform(Distribution):
    def has_ext_modules(self):
        return True


setup(cmdclass={"build_scripts": Program, "bdist_wheel": Wheel}, distclass=Platform, scripts=["fs"])
