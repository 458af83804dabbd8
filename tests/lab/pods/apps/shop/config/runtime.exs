# Each image mounts its own file here. This one is a release that doesn't start ClusterHost.
import Config
