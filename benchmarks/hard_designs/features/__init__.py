"""Hard designs for the features of published studies, such as splines, strata and subgroups."""
