"""Histories of the fid API: `history` plays one, and `model` has what its oracle knows."""
