"""The feature level from which agents have each feature. Clients compare with these names, never with numbers.

The agent's model/levels.py says what each level adds. Most features need their level on all hosts. A call that one
agent answers alone needs it only there (api/levels.py).
"""

# The first release of each level.
RELEASES = {1: "0.3", 2: "0.4", 3: "0.5", 4: "0.6", 5: "0.7", 6: "0.8", 7: "0.9", 8: "0.10", 9: "0.11"}

OLDEST = 8
"""The lowest level of a cluster that this release can use or upgrade."""

ANY = 1

ROUTES = VOLUMES = BACKUPS = START_ORDER = PROBLEMS = RECONNECTION = 3

HISTORY = RUNS = COMPOSE_TASKS = KEPT_FOLDERS = IMAGE_COPIES = NOTIFICATIONS = VALIDATION = 4
ROUTE_RULES = DNS_CHALLENGES = CLUSTER_REPOSITORY = VOLUME_TRANSFERS = PORT_ADDRESSES = 4
SHARED_ROUTER_PORTS = 4  # a service may publish the router's ports through ingress

ACCESS_KEYS = VARIABLES = REPOSITORIES = MERGED_FOLDERS = HOST_CHECKS = REBOOTS = ENCRYPTION = PROOFS = 5
BUILDER = BUILD_LIMITS = LAYER_UPLOADS = FORWARDING = HOST_NAMESPACES = SIGN_IN = MIGRATION_BACKUPS = 5
STRIPPED_GUARDS = 5  # guards cover stripped paths, and managers check a plan for ways around them
SHARED_ROUTES = 5  # two services of a stack may claim one route

ANSWER_CHECKS = INPUTS = KEPT_LOGS = END_RECORDS = JOB_RUNS = TIME_ZONES = VARIABLE_HISTORY = 6
BACKUP_GRACE = BACKUP_READS = JOINT_RESTORES = MAINTENANCE = COMPRESSION = ERROR_PAGES = 6

PREVIEWS = SITE_CHECKS = SURVEYS = MANUAL_JOBS = QUEUED_JOBS = LOG_CONTEXT = LOG_SPANS = VARIABLE_EXPIRY = 7
COMPANION_VOLUMES = 7  # a new volume starts on the host of its service's other volumes
ROUTE_TAKEOVER = 7  # the taker's check decides who gets the requests; below it, only guarded paths are shared

IPV6_PORTS = PRIVATE_FILES = ISOLATED_PREVIEWS = ORIGINAL_READS = USAGE = 8
DEFAULT_BACKUPS = TAG_CHECKS = 8
DATA_NOTES = 8  # hosts keep host names and unfinished initialisations with the data
ANONYMOUS_RETRY = 8  # hosts pull without a login that the registry refuses

SAFE_DEFAULTS = 9


def describe_too_old(level: int) -> str:
    """Say why a cluster below OLDEST is refused, and what to do. Agents that report no level count as 0."""
    release = f"release {RELEASES[level]}" if level in RELEASES else "a release before 0.5"
    return (
        f"the cluster has {release}, which is no longer supported: "
        "first upgrade it with release 0.10.0 (commit 69552c70)"
    )
