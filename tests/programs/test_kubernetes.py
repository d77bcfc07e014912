"""A short form of the trial with Kubernetes, and the trial with kubeadm."""

import pytest

from tests.programs import kubeadm_trial
from tests.programs.control_plane import find_missing
from tests.programs.kubernetes_trial import OBJECT_BYTES, Size, run_trial


@pytest.mark.slow
@pytest.mark.served
@pytest.mark.skipif(bool(find_missing()), reason=find_missing())
def test_kubernetes_moves_to_zkpy_and_outlasts_a_frozen_leader(tmp_path):
    outcome = run_trial(tmp_path, Size(objects=8, freezes=1, frozen_s=3))
    assert (outcome.failures, outcome.exited) == ([], [])
    assert outcome.kept_pods and outcome.listed_bytes > 8 * OBJECT_BYTES


@pytest.mark.slow
@pytest.mark.served
def test_kubeadm_joins_and_resets_nodes():
    if missing := kubeadm_trial.find_missing():
        pytest.skip(missing)
    assert kubeadm_trial.run_in_namespaces() == 0
