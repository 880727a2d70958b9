"""The recipes for GitLab deploy only after the user's tests. A small model of GitLab's rules evaluates them."""

import re

import pytest
import yaml

from tests.support.recipes import find_yaml

GITLAB = {place: yaml.safe_load(text) for place, text in find_yaml(r"^  script:").items()}
BASE = next(recipe for place, recipe in GITLAB.items() if "how-to/pipelines.md" in place)
STAGES = [".pre", "build", "test", "deploy", ".post"]  # the default
PROJECT = {"CI_DEFAULT_BRANCH": "main", "CI_PROJECT_ID": "1"}
PUSH = {**PROJECT, "CI_PIPELINE_SOURCE": "push"}
REQUEST = {**PROJECT, "CI_PIPELINE_SOURCE": "merge_request_event", "CI_MERGE_REQUEST_SOURCE_PROJECT_ID": "1"}
OPEN = {"CI_OPEN_MERGE_REQUESTS": "team/shop!7"}
EVENTS = {  # the variables of each pipeline that GitLab considers
    "a push to main": [{**PUSH, "CI_COMMIT_BRANCH": "main"}],
    "a push to a branch": [{**PUSH, "CI_COMMIT_BRANCH": "topic"}],
    "a tag": [{**PUSH, "CI_COMMIT_TAG": "v1"}],
    "a push to a merge request": [{**PUSH, **OPEN, "CI_COMMIT_BRANCH": "topic"}, {**REQUEST, **OPEN}],
}

each_recipe = pytest.mark.parametrize("place", GITLAB)


def is_true(condition, variables):
    def read(word):
        assert re.fullmatch(r'\$\w+|"\w+"', word), f"the model does not know {word}"
        return variables.get(word[1:]) if word.startswith("$") else word.strip('"')

    def holds(term):
        left, operator, right = re.fullmatch(r"(\S+)(?: ([=!]=) (\S+))?", term).groups()
        return (read(left) == read(right)) == (operator == "==") if operator else bool(read(left))

    return all(map(holds, condition.split(" && ")))


def admits(rules, variables):
    matching = [rule for rule in rules if "if" not in rule or is_true(rule["if"], variables)]
    return bool(matching) and matching[0].get("when") != "never"


def list_jobs(file):
    def extend(job):
        return extend(file[job["extends"]]) | job if "extends" in job else job

    return {name: extend(job) for name, job in file.items() if "script" in job}


def list_pipelines(file, event):
    """Return the names of the jobs in each pipeline. The user's job "tests" has no rules."""
    pipelines = []
    for variables in event:
        workflow = file.get("workflow", {}).get("rules")
        names = {name for name, job in list_jobs(file).items() if admits(job["rules"], variables)}
        if workflow or variables["CI_PIPELINE_SOURCE"] != "merge_request_event":
            names.add("tests")
        if names and (not workflow or admits(workflow, variables)):
            pipelines.append(names)
    return pipelines


@each_recipe
def test_a_deployment_waits_for_the_stage_of_the_tests(place):
    file = BASE | GITLAB[place]
    jobs, stages = list_jobs(file), file.get("stages", STAGES)
    deploying = [job for job in jobs.values() if "swarm deploy" in " ".join(job["script"])]
    assert deploying
    for job in deploying:
        assert stages.index(job.get("stage", "test")) > stages.index("test") and "needs" not in job
        assert {it.get("when", "on_success") for it in (job, *job["rules"])} <= {"on_success", "never"}
        if isinstance(job["environment"], dict):  # in a later stage, the job that stops it could be blocked
            assert jobs[job["environment"]["on_stop"]]["stage"] == job["stage"]


@each_recipe
@pytest.mark.parametrize("event", EVENTS)
def test_an_event_starts_one_pipeline_and_that_has_the_tests(place, event):
    [names] = list_pipelines(BASE | GITLAB[place], EVENTS[event])
    assert "tests" in names and ("deploy" in names) == (event == "a push to main")
    assert ("preview" in names) == ("preview" in GITLAB[place] and event == "a push to a merge request")


@each_recipe
def test_main_is_deployed_while_it_is_the_source_of_a_merge_request(place):
    assert "deploy" in list_pipelines(BASE | GITLAB[place], [{**PUSH, **OPEN, "CI_COMMIT_BRANCH": "main"}])[0]


def test_failed_tests_do_not_block_a_rollback():
    assert list_jobs(BASE)["rollback"]["needs"] == []


def test_a_workflow_for_pull_requests_skips_those_that_get_no_secrets():
    workflows = [yaml.safe_load(text) for text in find_yaml(r"^  pull_request:").values()]
    conditions = [job["if"] for it in workflows for job in it["jobs"].values() if "secrets." in str(job)]
    assert conditions
    for condition in conditions:
        assert "head.repo.full_name == github.repository && github.actor != 'dependabot[bot]'" in condition


def test_each_workflow_for_production_prunes():
    """Otherwise a renamed worker keeps running the old code. A preview always prunes."""
    lines = [line for text in find_yaml("swarm deploy").values() for line in re.findall("swarm deploy.*", text)]
    assert lines and all("--prune" in line or "--preview" in line for line in lines), lines
